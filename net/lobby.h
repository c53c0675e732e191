/* The connections of one loop that are not admitted yet: who has to make room, and whose handshake
 * goes on next. The rules are in net/README.md. Pure. */
#ifndef PAXFS_NET_LOBBY_H
#define PAXFS_NET_LOBBY_H

#include "base/list.h"
#include "net/creds.h"

#define LOBBY_STEPS_PER_TURN 2u
#define LOBBY_SHARE	     12u	       /* strangers get one part in so many of the time */
#define LOBBY_BURST_NS	     (100 * NS_PER_MS) /* and so much at once after a quiet while */
#define LOBBY_GRACE_NS	     NS_PER_S	       /* an honest caller is admitted by then */
#define LOBBY_REGULARS	     1024u

struct party; /* the strangers from one origin */

struct guest {
	void (*step)(struct guest *g); /* its turn has come */
	struct party *party;	       /* NULL unless it is a stranger */
	TAILQ_ENTRY(guest) link, line_link;
	bool in_line;
	unsigned steps;
	uint64_t since_ns, cost_ns;
};
TAILQ_HEAD(guests, guest);

struct lobby {
	struct env *env;
	struct guests strangers; /* the oldest first */
	unsigned count;
	struct guests line; /* wait for a step */
	struct env_timer timer;
	uint64_t last_ticket;
	uint64_t paid_ns; /* strangers have used their share of the time up to then */
	struct creds_origin regulars[LOBBY_REGULARS]; /* by hash: their last handshake was admitted */
};

void lobby_init(struct lobby *l, struct env *e);

/* Counts @g as a stranger. Returns one that must leave to keep the caps, or NULL. */
struct guest *lobby_enter(struct lobby *l, struct guest *g, struct creds_origin from, unsigned max);
void lobby_leave(struct lobby *l, struct guest *g, bool admitted); /* and the line; takes any guest */

void lobby_line_up(struct lobby *l, struct guest *g);		  /* for one step; takes any guest */
void lobby_charge(struct lobby *l, struct guest *g, uint64_t ns); /* admission refunds it */

#endif
