/* Addresses: "127.0.0.1:7000", "[::1]:7000", "unix:/path". */
#ifndef PAXFS_NET_ADDRESS_H
#define PAXFS_NET_ADDRESS_H

#include <sys/socket.h>
#include <sys/un.h>

#include "base/limits.h"
#include "base/msg.h"

struct address {
	bool is_unix;
	union {
		struct sockaddr any;
		struct sockaddr_storage storage;
		struct sockaddr_un un;
	} sock;
};

/* 0 or ERR_INVAL with a message (@m may be NULL). */
int address_parse(const char *text, struct address *out, struct msg *m);

bool address_is_numeric(const char *text); /* address_parse() takes it */
/* As net_resolve(), but *@out is a list of all addresses of the name, which the caller frees. */
int address_resolve_all(const char *address, char **out, struct msg *m);

unsigned address_port(const struct address *a); /* 0 for Unix sockets */
struct address address_unmapped(const struct address *a); /* [::ffff:a.b.c.d] as a.b.c.d; else @a */
bool address_is_loopback(const struct address *a);	  /* mapped, too */
bool address_is_local(const char *text); /* loopback or a Unix socket */
bool address_is_any(const struct address *a); /* 0.0.0.0, [::]: all interfaces */

/* The text of an Internet address, as address_parse() takes it. */
void address_format(const struct sockaddr *sa, char out[ADDRESS_SIZE_MAX]);

#endif
