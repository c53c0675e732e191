/* Holders that a test plays, before the replicas of kv_replica_fixture.h. A holder's number is that
 * of its connection and of its session. Words are those of lease_text.h. Each function settles; in
 * a group of one member, that takes no time. */
#ifndef PAXFS_TESTS_LIB_KV_LESSOR_FIXTURE_H
#define PAXFS_TESTS_LIB_KV_LESSOR_FIXTURE_H

#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "tests/lib/lease_text.h"

#define KLF_AHEAD_NS (77 * NS_PER_S) /* the holders' clocks, of the leader's */
#define KLF_PREPARED 1000u	     /* the sequence of klf_prepare */

enum klf_who { PLAIN, ANN, BOB }; /* PLAIN sends no KV_LEASED */

struct klf_holder {
	struct kv_news last; /* without its facts; the holder's next call acknowledges it */
	struct buf facts;    /* since klf_told */
};

struct klf {
	struct krf group;
	struct krf_member *leader;
	struct klf_holder holders[BOB + 1];
	struct slice waivers; /* that klf_write sends along; borrowed */
};
extern struct klf klf;

void klf_open(uint32_t members, uint64_t grants_max);
void klf_close(void);
void klf_pass(uint64_t ns);

void klf_call(enum klf_who who, enum kv_leased_op op);	 /* one that wraps nothing */
void klf_read(enum klf_who who, const char *words);	 /* wishes for what it reads */
uint64_t klf_write(enum klf_who who, const char *words); /* returns the call */
bool klf_done(uint64_t call);		/* is it answered? An error fails the test */
const char *klf_told(enum klf_who who); /* the facts since the last look */
const char *klf_ask(enum klf_who who, const char *words); /* reads; the facts that this brings */
void klf_hold(enum klf_who who,
	      const char *words); /* asks, and waits until no contest can follow */

/* Another group coordinates a transaction of @who. */
void klf_prepare(enum klf_who who, const char *words);
void klf_commit(enum klf_who who);

struct kv_lease_status klf_status(void);

#endif
