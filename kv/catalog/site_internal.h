/* Shared between kv/catalog/site_*.c and snap_*.c. */
#ifndef PAXFS_KV_SITE_INTERNAL_H
#define PAXFS_KV_SITE_INTERNAL_H

#include "base/check.h"
#include "kv/catalog/snap_internal.h"

#define SITE_PATIENCE_NS (900 * NS_PER_S) /* a mirror's snapshot waits so long for claims */

/* ---- snap_catalog.c ---- */

/* As kv__snaps_read, but @out has only items: those with a name in [@from, @to). */
int kv__snaps_read_range(struct kv_client *c, const char *from, const char *to, struct kv_snaps *out,
			 struct kv_sites *sites);

/* ---- site_record.c ---- */

void kv__sites_ask(struct txn_mini *m); /* adds one read */
int kv__sites_take(const struct txn_read_result *scan, struct kv_sites *out);
/* The caller releases the followers, also after an error. */
int kv__sites_read(struct kv_client *c, struct kv_sites *out);
/* Is @snap the latest step, or a reported base? */
bool kv__sites_need(const struct kv_sites *s, const struct kv_snap *snap);
int kv__sites_give_up(struct kv_client *c, struct kv_sites *s, uint64_t id); /* then it is neither */

enum tsm_seal_mode kv__site_seal_mode(const struct kv_site *s);
void kv__site_add_put(struct txn_mini *m, const struct kv_site *s); /* under its version */
/* Learns the version of the stored record. ERR_CONDITION: that record differs from @s. */
int kv__site_confirm(struct kv_client *c, struct kv_site *s);
int kv__site_check_level(struct kv_client *c);
int kv__site_explain(struct msg *m, int err);

void kv__followers_omit_readers(struct kv_followers *l); /* the records with a session */
int kv__follower_put(struct kv_client *c, const struct kv_follower *f);
bool kv__follower_is_own_put(const struct txn_mini *m, uint32_t pass);

/* ---- site_calls.c ---- */

/* As kv_site_enforce. After ERR_CONDITION, *@newest is the highest seal of any group. */
int kv__site_seal(struct kv_client *c, const struct kv_site *s, uint64_t *newest);

/* ---- site_followers.c ---- */

uint32_t kv__snap_pass(const struct kv_snap *s); /* the credential that owns it; or 0 */
bool kv__follower_owns(const struct kv_follower *f, const struct kv_snap *s);

/* ---- site_keeper.c ---- */

/* The keeper's work for mirrors. True: @list or @sites may be out of date now. */
bool kv__sites_keep(struct kv_client *c, struct kv_snap_keeper *k, struct kv_snaps *list,
		    struct kv_sites *sites);
bool kv__snap_is_patient(struct kv_snap_keeper *k, const struct kv_snap *s);
/* Before each attempt at a patient snapshot. True: a silent session has claims. */
bool kv__snap_awaits_holder(struct snap_survey *s, struct kv_snap_holder *h);

#endif
