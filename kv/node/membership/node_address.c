/* The address at which the others look for this node. From level 2 on, a node that starts elsewhere
 * announces that. Before, it would be up and missing for all, so it refuses. */
#include "kv/node/node_internal.h"

#include <stdio.h>

#include "base/err.h"
#include "net/address.h"

static const char *recorded(const struct kv_node *n)
{
	return kv_roster_node(&n->roster, n->cfg.id)->address; /* checked: it has this node */
}

/* Port 0 leaves the choice to the node, which takes the one that it is known by. */
void kv__address_to_listen(const struct kv_node *n, char out[ADDRESS_SIZE_MAX])
{
	const char *listen = n->cfg.listen, *colon = strrchr(listen, ':');
	struct address wish, known;

	snprintf(out, ADDRESS_SIZE_MAX, "%s", listen);
	if (!n->has_layout || n->cfg.advertise || !colon ||
	    address_parse(listen, &wish, NULL) != 0 || wish.is_unix || address_port(&wish) != 0 ||
	    address_parse(recorded(n), &known, NULL) != 0 || known.is_unix)
		return;
	snprintf(out, ADDRESS_SIZE_MAX, "%.*s:%u", (int)(colon - listen), listen,
		 address_port(&known));
}

/* Does who listens on all interfaces hear what is sent to @address? Of other machines' addresses
 * nobody can say. */
static bool covers(const char *listening, const char *address)
{
	struct address all, one;

	return address_parse(listening, &all, NULL) == 0 && address_is_any(&all) &&
	       address_parse(address, &one, NULL) == 0 && !one.is_unix &&
	       address_port(&all) == address_port(&one);
}

/* Do both lead to one place? Version 0.1.0 recorded an address as its operator wrote it. */
static bool same(const char *a, const char *b)
{
	char one[ADDRESS_SIZE_MAX], other[ADDRESS_SIZE_MAX];
	struct address x, y;

	if (strcmp(a, b) == 0)
		return true;
	if (address_parse(a, &x, NULL) != 0 || address_parse(b, &y, NULL) != 0 || x.is_unix ||
	    y.is_unix)
		return false;
	address_format(&x.sock.any, one);
	address_format(&y.sock.any, other);
	return strcmp(one, other) == 0;
}

int kv__address_check(const struct kv_node *n, const struct kv_layout *l, struct msg *m)
{
	const char *known = kv_layout_node(l, n->cfg.id)->address;

	if (same(known, n->address))
		return 0;
	return msg_set(m, ERR_IDENTITY,
		       "the cluster knows node %u at %s and would not find it at %s: start it with "
		       "--listen %s, or with --advertise %s if that address leads here",
		       n->cfg.id, known, n->address, known, known);
}

/* A node that was known on loopback, and now listens on all interfaces, is meant to be reached. */
static bool leaves_loopback(const struct kv_node *n, const char *here)
{
	char own[ADDRESS_SIZE_MAX];
	struct address known;

	return n->roster.level > 1 && address_parse(recorded(n), &known, NULL) == 0 &&
	       address_is_loopback(&known) && net_own_address(here, own, NULL) == 0;
}

int kv__address_choose(struct kv_node *n, struct msg *m)
{
	const char *here = net_listener_address(n->listener);
	int err = 0;

	if (n->cfg.advertise)
		snprintf(n->address, sizeof(n->address), "%s", n->cfg.advertise);
	else if (n->has_layout && covers(here, recorded(n)) && !leaves_loopback(n, here))
		snprintf(n->address, sizeof(n->address), "%s", recorded(n));
	else if (n->roster.level == 1)
		snprintf(n->address, sizeof(n->address), "%s", here);
	else
		err = net_own_address(here, n->address, m);
	if (!err && n->roster.level == 1)
		err = kv__address_check(n, &n->layout, m);
	return err;
}
