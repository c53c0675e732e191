#include "net/address.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/address_list.h"
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "net/net.h"

#define UNIX_PREFIX "unix:"
#define HOST_SIZE   254u /* a name of 253 bytes, the longest in DNS */
#define ANSWERS_MAX 64u	 /* addresses of one name */

static int parse_unix(const char *path, struct address *out, struct msg *m)
{
	size_t len = strlen(path);

	if (path[0] != '/')
		return msg_set(m, ERR_INVAL, "unix:%s: the path must begin with /", path);
	if (len >= sizeof(out->sock.un.sun_path))
		return msg_set(m, ERR_INVAL, "unix:%s: the path is longer than %zu bytes", path,
			       sizeof(out->sock.un.sun_path) - 1);
	out->is_unix = true;
	out->sock.un.sun_family = AF_UNIX;
	memcpy(out->sock.un.sun_path, path, len + 1);
	return 0;
}

static int parse_port(const char *text, in_port_t *out)
{
	unsigned port = 0;

	if (!*text || strlen(text) > 5)
		return ERR_INVAL;
	for (; *text; text++) {
		if (*text < '0' || *text > '9')
			return ERR_INVAL;
		port = port * 10 + (unsigned)(*text - '0');
	}
	if (port > UINT16_MAX)
		return ERR_INVAL;
	*out = htons((uint16_t)port);
	return 0;
}

/* Cuts "host:port" or "[host]:port". */
static int split_port(const char *text, char host[HOST_SIZE], in_port_t *port, bool *brackets)
{
	const char *colon = strrchr(text, ':');
	size_t len;

	if (!colon || parse_port(colon + 1, port))
		return ERR_INVAL;
	len = (size_t)(colon - text);
	*brackets = len >= 2 && text[0] == '[' && colon[-1] == ']';
	if (*brackets) {
		text++;
		len -= 2;
	}
	if (len == 0 || len >= HOST_SIZE || (!*brackets && memchr(text, ':', len)))
		return ERR_INVAL;
	memcpy(host, text, len);
	host[len] = '\0';
	return 0;
}

int address_parse(const char *text, struct address *out, struct msg *m)
{
	struct address a = {0};
	struct sockaddr_in *in4 = (struct sockaddr_in *)(void *)&a.sock;
	struct sockaddr_in6 *in6 = (struct sockaddr_in6 *)(void *)&a.sock;
	char host[HOST_SIZE];
	in_port_t port;
	bool brackets;
	int err = 0;

	if (strncmp(text, UNIX_PREFIX, strlen(UNIX_PREFIX)) == 0) {
		err = parse_unix(text + strlen(UNIX_PREFIX), &a, m);
	} else if (split_port(text, host, &port, &brackets)) {
		err = msg_set(m, ERR_INVAL,
			      "%.200s: not an address (HOST:PORT, [IPV6]:PORT or unix:/PATH)",
			      text);
	} else if (!brackets && inet_pton(AF_INET, host, &in4->sin_addr) == 1) {
		in4->sin_family = AF_INET;
		in4->sin_port = port;
	} else if (brackets && inet_pton(AF_INET6, host, &in6->sin6_addr) == 1) {
		in6->sin6_family = AF_INET6;
		in6->sin6_port = port;
	} else {
		err = msg_set(m, ERR_INVAL, "%.200s: the host is not a numeric address", text);
	}
	if (!err)
		*out = a;
	return err;
}

bool address_is_numeric(const char *text)
{
	struct address a;

	return address_parse(text, &a, NULL) == 0;
}

unsigned address_port(const struct address *a)
{
	const struct sockaddr_in *in4 = (const struct sockaddr_in *)(const void *)&a->sock;
	const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)&a->sock;

	if (a->is_unix)
		return 0;
	return ntohs(in4->sin_family == AF_INET ? in4->sin_port : in6->sin6_port);
}

struct address address_unmapped(const struct address *a)
{
	const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)&a->sock.storage;
	struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = v6->sin6_port};
	struct address plain = {0};

	if (a->sock.any.sa_family != AF_INET6 || !IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr))
		return *a;
	memcpy(&v4.sin_addr, &v6->sin6_addr.s6_addr[12], sizeof(v4.sin_addr));
	memcpy(&plain.sock, &v4, sizeof(v4));
	return plain;
}

bool address_is_loopback(const struct address *a)
{
	const struct address plain = address_unmapped(a);
	const struct sockaddr_in *v4 = (const struct sockaddr_in *)&plain.sock.storage;
	const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)&plain.sock.storage;

	if (plain.sock.any.sa_family == AF_INET)
		return ntohl(v4->sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
	return plain.sock.any.sa_family == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}

bool address_is_local(const char *text)
{
	struct address a;

	return address_parse(text, &a, NULL) == 0 && (a.is_unix || address_is_loopback(&a));
}

bool address_is_any(const struct address *a)
{
	const struct sockaddr_in *in4 = (const struct sockaddr_in *)(const void *)&a->sock;
	const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)&a->sock;

	if (a->is_unix)
		return false;
	return in4->sin_family == AF_INET ? in4->sin_addr.s_addr == htonl(INADDR_ANY)
					  : IN6_IS_ADDR_UNSPECIFIED(&in6->sin6_addr);
}

void address_format(const struct sockaddr *sa, char out[ADDRESS_SIZE_MAX])
{
	const struct sockaddr_in *in4 = (const struct sockaddr_in *)(const void *)sa;
	const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)sa;
	char host[INET6_ADDRSTRLEN] = "?";

	if (sa->sa_family == AF_INET) {
		CHECK(inet_ntop(AF_INET, &in4->sin_addr, host, sizeof(host)) != NULL);
		snprintf(out, ADDRESS_SIZE_MAX, "%s:%u", host, ntohs(in4->sin_port));
	} else {
		CHECK(sa->sa_family == AF_INET6);
		CHECK(inet_ntop(AF_INET6, &in6->sin6_addr, host, sizeof(host)) != NULL);
		snprintf(out, ADDRESS_SIZE_MAX, "[%s]:%u", host, ntohs(in6->sin6_port));
	}
}

/* The first IPv4 answer if there is one, so that all who name a host meet at one address. */
static const struct addrinfo *preferred(const struct addrinfo *list)
{
	const struct addrinfo *ai = list;

	while (ai->ai_family != AF_INET && ai->ai_next)
		ai = ai->ai_next;
	return ai->ai_family == AF_INET ? ai : list;
}

/* A node that is named "localhost" listens on 127.0.0.1, and anybody may have its port on [::1]. */
static bool is_local_v6(const struct addrinfo *ai)
{
	const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)ai->ai_addr;

	return ai->ai_family == AF_INET6 &&
	       (IN6_IS_ADDR_LOOPBACK(&in6->sin6_addr) || IN6_IS_ADDR_LINKLOCAL(&in6->sin6_addr));
}

static int compare_texts(const void *a, const void *b)
{
	return strcmp(a, b);
}

/* Sorted, which puts IPv4 first: name servers rotate their answers, and the list is a cache's key. */
static char *list_answers(const struct addrinfo *list)
{
	char texts[ANSWERS_MAX][ADDRESS_SIZE_MAX], *all = mem_must_strdup("");
	size_t count = 0;

	for (const struct addrinfo *ai = list; ai && count < ANSWERS_MAX; ai = ai->ai_next)
		if (!is_local_v6(ai) || ai == preferred(list))
			address_format(ai->ai_addr, texts[count++]);
	CHECK(count > 0);
	qsort(texts, count, sizeof(texts[0]), compare_texts);
	for (size_t i = 0; i < count; i++)
		address_list_add(&all, texts[i]);
	return all;
}

/* Sets *@all only for a name, and unless @all is NULL. */
static int resolve(const char *address, char out[256], char **all, struct msg *m)
{
	struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
	struct addrinfo *list = NULL;
	struct address numeric;
	char host[HOST_SIZE];
	char service[8];
	in_port_t port;
	bool brackets;
	int status;

	if (address_parse(address, &numeric, NULL) == 0) {
		if (numeric.is_unix)
			snprintf(out, ADDRESS_SIZE_MAX, "%s", address);
		else
			address_format(&numeric.sock.any, out);
		return 0;
	}
	if (strncmp(address, UNIX_PREFIX, strlen(UNIX_PREFIX)) == 0 ||
	    split_port(address, host, &port, &brackets) || brackets)
		return address_parse(address, &numeric, m);
	snprintf(service, sizeof(service), "%u", ntohs(port));
	status = getaddrinfo(host, service, &hints, &list);
	if (status)
		return msg_set(m, ERR_NOT_FOUND, "%.200s: %s", address, gai_strerror(status));
	CHECK(list != NULL);
	address_format(preferred(list)->ai_addr, out);
	if (all)
		*all = list_answers(list);
	freeaddrinfo(list);
	return 0;
}

int net_resolve(const char *address, char out[256], struct msg *m)
{
	return resolve(address, out, NULL, m);
}

int address_resolve_all(const char *address, char **out, struct msg *m)
{
	char one[ADDRESS_SIZE_MAX], *all = NULL;
	int err = resolve(address, one, &all, m);

	if (!err)
		*out = all ? all : mem_must_strdup(one);
	return err;
}

void net_warn_of_loopback(const char *option, const char *address, const char *numeric)
{
	char host[HOST_SIZE];
	struct in_addr number;
	struct address a;
	in_port_t port;
	bool brackets;

	if (address_parse(numeric, &a, NULL) || !address_is_loopback(&a) ||
	    split_port(address, host, &port, &brackets) || brackets || inet_aton(host, &number) ||
	    strcasestr(host, "localhost") || strcasestr(host, "loopback"))
		return;
	log_warn("%s " LOG_NAME " resolves to the loopback address %s, which other machines cannot "
		 "reach: give this machine's network address instead (see `hostname -I`), or correct "
		 "the name in /etc/hosts", option, address, numeric);
}

/* May another machine know this one by it? */
static bool is_candidate(const struct ifaddrs *i, int family)
{
	const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)i->ifa_addr;

	return i->ifa_addr && i->ifa_addr->sa_family == family && (i->ifa_flags & IFF_UP) &&
	       !(i->ifa_flags & IFF_LOOPBACK) &&
	       (family == AF_INET || !IN6_IS_ADDR_LINKLOCAL(&in6->sin6_addr));
}

/* Lists the candidates, with @port; returns how many there are. */
static unsigned list_candidates(const struct ifaddrs *all, int family, unsigned port,
				char out[ADDRESS_SIZE_MAX])
{
	unsigned n = 0;

	for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
		struct sockaddr_storage at = {0};
		char text[ADDRESS_SIZE_MAX];
		size_t used = strlen(out);

		if (!is_candidate(i, family))
			continue;
		memcpy(&at, i->ifa_addr,
		       family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6));
		/* the port stands at the same place in both */
		((struct sockaddr_in *)(void *)&at)->sin_port = htons((uint16_t)port);
		address_format((struct sockaddr *)&at, text);
		snprintf(out + used, ADDRESS_SIZE_MAX - used, "%s%s", n++ ? " or " : "", text);
	}
	return n;
}

int net_own_address(const char *listening, char out[256], struct msg *m)
{
	char found[ADDRESS_SIZE_MAX] = "";
	struct ifaddrs *all = NULL;
	struct address a;
	unsigned n, port;
	int err = address_parse(listening, &a, m);

	if (err)
		return err;
	if (!address_is_any(&a)) {
		snprintf(out, ADDRESS_SIZE_MAX, "%s", listening);
		return 0;
	}
	if (getifaddrs(&all) != 0)
		return msg_set(m, ERR_IO, "cannot list the addresses of this machine");
	port = address_port(&a);
	n = list_candidates(all, AF_INET, port, found);
	if (n == 0 && a.sock.any.sa_family == AF_INET6)
		n = list_candidates(all, AF_INET6, port, found);
	freeifaddrs(all);
	if (n > 1)
		return msg_set(m, ERR_INVAL,
			       "%s is every address of this machine, which has several: choose "
			       "one with --advertise (%s)",
			       listening, found);
	if (n == 1)
		snprintf(out, ADDRESS_SIZE_MAX, "%s", found);
	else
		snprintf(out, ADDRESS_SIZE_MAX, "127.0.0.1:%u", port);
	return 0;
}
