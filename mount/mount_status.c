#include "mount/mount_status.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PIECE_SIZE 4096u

const char *mount__status_read(pid_t thread, struct buf *out)
{
	char piece[PIECE_SIZE];
	ssize_t len;
	int fd;

	snprintf(piece, sizeof(piece), "/proc/%d/status", thread);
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
