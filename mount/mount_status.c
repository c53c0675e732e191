#include "mount/mount_status.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PIECE_SIZE 4096u
#define ID_COUNT   4u /* real, effective, saved, and that for file systems */

const char *mount__proc_read(pid_t thread, const char *file, struct buf *out)
{
	char piece[PIECE_SIZE];
	ssize_t len;
	int fd;

	snprintf(piece, sizeof(piece), "/proc/%d/%s", thread, file);
	fd = open(piece, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return "";
	buf_reset(out);
	while ((len = read(fd, piece, sizeof(piece))) > 0)
		buf_add(out, piece, (size_t)len);
	close(fd);
	buf_add_u8(out, 0);
	return len == 0 && buf_ok(out) ? (const char *)out->data : "";
}

const char *mount__status_read(pid_t thread, struct buf *out)
{
	return mount__proc_read(thread, "status", out);
}

uint32_t mount__status_id(const char *status, const char *field)
{
	const char *at = strstr(status, field);
	unsigned long id = 0;
	char *end;

	if (!at)
		return UINT32_MAX;
	at += strlen(field);
	for (unsigned i = 0; i < ID_COUNT; i++, at = end)
		id = strtoul(at, &end, 10);
	return (uint32_t)id;
}

void mount__status_groups(const char *status, struct buf *out)
{
	const char *at = strstr(status, "\nGroups:");
	char *end;

	for (at = at ? at + strlen("\nGroups:") : "";; at = end) {
		uint32_t gid = (uint32_t)strtoul(at, &end, 10);

		if (end == at) /* at the name of the next field */
			break;
		buf_add(out, &gid, sizeof(gid));
	}
	buf_must(out);
}

static bool yama_allows_tracing(void)
{
	struct __user_cap_header_struct self = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};
	int fd = open("/proc/sys/kernel/yama/ptrace_scope", O_RDONLY | O_CLOEXEC);
	char scope = '0';

	if (fd < 0)
		return true;
	(void)!read(fd, &scope, 1);
	close(fd);
	return scope == '0' || (scope != '3' && syscall(SYS_capget, &self, sets) == 0 &&
				sets[0].effective & 1u << CAP_SYS_PTRACE);
}

bool mount__may_trace(void)
{
	static _Thread_local bool is_known, may_trace;

	if (!is_known)
		may_trace = yama_allows_tracing();
	is_known = true;
	return may_trace;
}
