#include "tools/ask/probe_port.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "net/address.h"

bool probe_own_side(const char *addresses, char out[ADDRESS_SIZE_MAX])
{
	struct address a;
	socklen_t size = sizeof(a.sock.storage);
	bool found;
	int fd;

	snprintf(out, ADDRESS_SIZE_MAX, "%.*s", (int)strcspn(addresses, ","), addresses);
	if (address_parse(out, &a, NULL) != 0)
		return false;
	if (a.is_unix) {
		snprintf(out, ADDRESS_SIZE_MAX, "127.0.0.1:0");
		return true;
	}
	fd = socket(a.sock.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return false;
	found = connect(fd, &a.sock.any, size) == 0 && getsockname(fd, &a.sock.any, &size) == 0;
	close(fd);
	address_format(&a.sock.any, out);
	memcpy(strrchr(out, ':'), ":0", sizeof(":0"));
	return found;
}
