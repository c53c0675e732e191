/* The calls of net/stream.h that concern a real socket. A simulated stream has none. */
#include "net/stream.h"

int stream_fd(const struct stream *s)
{
	(void)s;
	return -1;
}

bool stream_is_unix(const struct stream *s)
{
	(void)s;
	return false;
}

void stream_carries_secrets(struct stream *s)
{
	(void)s;
}
