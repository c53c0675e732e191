/* Preloaded into user-mode Linux 6.1, whose buffer for a process's registers is too short on processors
 * with AMX. The host takes only the whole XSAVE area, so this adds the rest. */
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

long ptrace(int request, pid_t pid, void *address, void *data);

static typeof(ptrace) *real_ptrace;

__attribute__((constructor)) static void start(void)
{
	*(void **)&real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, pid_t pid, void *address, void *data)
{
	static char area[1 << 16]; /* that kernel has small stacks, and one processor */
	struct iovec whole = {area, sizeof(area)};
	const struct iovec *part = data;

	if (request != PTRACE_SETREGSET || (uintptr_t)address != NT_X86_XSTATE ||
	    real_ptrace(PTRACE_GETREGSET, pid, address, &whole) != 0 || whole.iov_len <= part->iov_len)
		return real_ptrace(request, pid, address, data);
	memcpy(area, part->iov_base, part->iov_len);
	return real_ptrace(request, pid, address, &whole);
}
