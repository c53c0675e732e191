/* Scrubs all replicas of a node whose block files may be an old copy (../TWO_DISKS.md). */
#include <unistd.h>

#include "base/logger.h"
#include "kv/datadir/block_dir.h"
#include "kv/node/node_internal.h"

#define ASK_NS (5 * NS_PER_S)

void kv__stale_blocks_load(struct kv_node *n)
{
	if (!n->cells.disk || !datadir_has(&n->dir, DATADIR_BLOCKS_STALE))
		return;
	n->scrub.stale_ns = env_wall_ns(n->env);
	log_warn("the --blocks disk has missed a start, and may be an old copy: asking for a scrub");
}

/* A running scrub may have read the other copy of the disk, and a replay shows old scrubs. */
void kv__stale_blocks_follow(struct node_group *g, const struct kv_scrub *r)
{
	bool missed = r->ended_ns < g->node->scrub.stale_ns;

	if (g->scrub.stale == STALE_ASKED && r->running && r->at.table == 0 && r->at.len == 0)
		g->scrub.stale = STALE_SCRUBBING;
	if (g->scrub.stale != STALE_SCRUBBING || r->running)
		return;
	for (uint32_t i = 0; i < r->note_count; i++)
		missed |= r->notes[i].node == g->node->cfg.id && r->notes[i].fault == KV_SCRUB_ABSENT;
	g->scrub.stale = missed ? STALE_NEW : STALE_CHECKED;
}

/* Also during the scrub, because a state transfer may skip its end. */
static void ask_for_scrub(struct node_group *g, uint64_t now_ns)
{
	struct kv_scrub_vote request = {.group = g->id, .kind = KV_VOTE_COMPARE, .bytes = 1};
	struct paxos_status s;

	if (now_ns < g->scrub.stale_ask_ns || kv_replica_refused(g->replica, NULL))
		return;
	kv_replica_status(g->replica, now_ns, &s);
	if (!s.member || !s.leader)
		return;
	if (g->scrub.stale == STALE_NEW)
		g->scrub.stale = STALE_ASKED;
	g->scrub.stale_ask_ns = now_ns + ASK_NS;
	kv__scrub_send_to(g, s.leader, &request);
}

void kv__stale_blocks_tend(struct kv_node *n)
{
	bool waits = false;

	if (!n->scrub.stale_ns)
		return;
	for (uint32_t i = 0; i < n->group_count; i++) {
		if (!n->groups[i] || n->groups[i]->scrub.stale == STALE_CHECKED ||
		    !kv_roster_places(&n->roster.groups[i], n->cfg.id))
			continue;
		ask_for_scrub(n->groups[i], env_mono_ns(n->env));
		waits = true;
	}
	if (waits)
		return;
	n->scrub.stale_ns = 0;
	(void)unlinkat(n->dir.fd, DATADIR_BLOCKS_STALE, 0); /* else the next start scrubs again */
	log_info("a scrub has checked the --blocks disk: see `paxfs scrub --status`");
}
