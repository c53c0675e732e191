/* Frame pointers are safe to follow anywhere, because the kernel reads them for us. But libraries on
 * x86-64 have none, and a waiting thread stands in a library. So gcc's unwinder serves for threads in a
 * system call on their own stack, where pthread_cancel(3) relies on it, too. */
#include "observe/recording/unwind.h"

#include <execinfo.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/fiber.h"

struct frame {
	void *outer, *pc;
};

static bool peek(void *from, void *to, size_t len)
{
	struct iovec here = {to, len}, there = {from, len};

	return process_vm_readv(getpid(), &here, 1, &there, 1, 0) == (ssize_t)len;
}

/* NOLINTBEGIN(performance-no-int-to-ptr) */
static struct frame innermost(const ucontext_t *c)
{
#if defined(__x86_64__)
	const greg_t *r = c->uc_mcontext.gregs;

	return (struct frame){(void *)r[REG_RBP], (void *)r[REG_RIP]};
#elif defined(__aarch64__)
	return (struct frame){(void *)c->uc_mcontext.regs[29], (void *)c->uc_mcontext.pc};
#else
	(void)c;
	return (struct frame){0};
#endif
}

/* `syscall` leaves the address behind it in rcx. To restart it, the kernel steps back two bytes. */
static bool is_in_system_call(const ucontext_t *c)
{
#if defined(__x86_64__)
	greg_t pc = c->uc_mcontext.gregs[REG_RIP], behind = c->uc_mcontext.gregs[REG_RCX];
	uint8_t code[2] = {0};

	return (behind == pc || behind == pc + 2) && peek((void *)(behind - 2), code, sizeof(code)) &&
	       code[0] == 0x0f && code[1] == 0x05;
#else
	(void)c;
	return false;
#endif
}
/* NOLINTEND(performance-no-int-to-ptr) */

static int by_pointers(struct frame f, void *out[UNWIND_FRAMES_MAX])
{
	uintptr_t below = 0;
	int count = 0;

	for (;;) {
		out[count++] = f.pc;
		if (count == UNWIND_FRAMES_MAX || (uintptr_t)f.outer <= below)
			return count;
		below = (uintptr_t)f.outer;
		if (!peek(f.outer, &f, sizeof(f)))
			return count;
	}
}

static int by_tables(const void *pc, void *out[UNWIND_FRAMES_MAX])
{
	int count = backtrace(out, UNWIND_FRAMES_MAX), handler = 0;

	while (handler < count && out[handler] != pc)
		handler++;
	memmove(out, out + handler, (size_t)(count - handler) * sizeof(*out));
	return count - handler;
}

void unwind_prepare(void)
{
	void *frames[2];

	(void)backtrace(frames, 2); /* its first call loads a library */
}

int unwind(const ucontext_t *c, void *out[UNWIND_FRAMES_MAX])
{
	struct frame f = innermost(c);
	int count = !fiber_self() && is_in_system_call(c) ? by_tables(f.pc, out) : 0;

	return count > 0 ? count : by_pointers(f, out);
}
