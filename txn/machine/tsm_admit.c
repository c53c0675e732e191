/* What a leader can tell about a command's growth before it proposes it, and the verdicts by which
 * it leaves the rest to the execution (docs/internals/quotas.md). */
#include "txn/machine/tsm_internal.h"

#define ONE_BYTE_MAX 127u /* of an encoded number */

/* ---- parts ---- */

/* Shows the body of a PIECE or PREPARE as its only part. */
static uint32_t decode_parts(struct slice command, struct command *c)
{
	if (txn__command_decode(command, c) != 0)
		return 0;
	if (c->kind != CMD_PIECE && c->kind != CMD_PREPARE)
		return c->part_count;
	c->parts[0].body = c->body;
	return 1;
}

uint32_t tsm_command_verdict(struct slice command)
{
	struct command c;
	uint32_t count = decode_parts(command, &c), verdict = 0;

	for (uint32_t i = 0; i < count; i++) {
		struct dec d;

		dec_init(&d, c.parts[i].body);
		verdict |= dec_u32(&d) & PART_VERDICTS;
	}
	return verdict;
}

static_assert(PART_VERDICTS == (TSM_AT_QUOTA | TSM_NO_SPACE), "verdicts are flags of parts");
static_assert((PART_VERDICTS | PART_CLAIMED) <= ONE_BYTE_MAX, "a verdict changes no length");

void tsm_command_set_verdict(uint8_t *command, size_t len, uint32_t verdict)
{
	struct command c;
	uint32_t count = decode_parts(slice_of(command, len), &c);

	for (uint32_t i = 0; i < count; i++) {
		struct dec d;

		dec_init(&d, c.parts[i].body);
		if (dec_u32(&d) & PART_ADDS_DATA) /* the last byte of a number has its low bits */
			command[d.in.p + d.off - 1 - command] |= (uint8_t)verdict;
	}
}

static bool intends(const struct txn_mini *m, enum intent intent)
{
	return m->cond_count > 0 && intent_is(m->conds[m->cond_count - 1].key, intent);
}

static int part_intends(void *ctx, const struct txn_mini *m)
{
	return intends(m, *(enum intent *)ctx);
}

bool tsm_command_intends(struct slice command, enum intent intent)
{
	struct command c;
	uint32_t count = decode_parts(command, &c);

	for (uint32_t i = 0; i < count; i++)
		if (tsm_part_show(c.parts[i].body, part_intends, &intent) > 0)
			return true;
	return false;
}

/* ---- volumes ---- */

struct growth {
	const uint8_t *full;
	uint8_t written;  /* TSM_FULL_* of the volumes that get more than names */
	uint32_t volume;  /* the last one that it changes, */
	bool several;	  /* and there was another */
	bool exceeds;	  /* for certain */
	bool fits, grace; /* by its intent */
	bool stages;	  /* it needs or makes the record of staged data */
	bool commits;	  /* it gives staged data to a file, */
	bool adopts;	  /* in a full volume */
	bool makes_inode; /* without a volume */
	int *names;	  /* put, less those deleted, by full volume: a rename adds none. Or NULL */
};

/* As in an exchange of names, or a repair of an inode. */
static bool replaces(const struct txn_mini *m, struct slice key)
{
	for (uint32_t i = 0; i < m->cond_count; i++)
		if (m->conds[i].kind == TXN_VERSION && m->conds[i].number &&
		    slice_eq(m->conds[i].key, key))
			return true;
	return false;
}

/* To discard staged data, a client replaces its record by one of garbage. */
static void weigh_staging(struct growth *g, const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->cond_count; i++)
		g->stages |= txn__reap_volume(m->conds[i].key, true) != 0;
	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		uint32_t volume = txn__reap_volume(u->key, true);

		g->stages |= volume != 0;
		if (volume && u->kind == TXN_DELETE &&
		    !(i + 1 < m->mut_count && txn__reap_volume(u[1].key, false) &&
		      memcmp(u->key.p, u[1].key.p, TXN_KEY_HEAD) == 0)) {
			g->commits = true;
			g->adopts |= (g->full[volume - VOLUME_FIRST] & TSM_FULL_BYTES) != 0;
		}
	}
}

static int weigh(void *ctx, const struct txn_mini *m)
{
	struct growth *g = ctx;

	g->fits |= intends(m, INTENT_FITS);
	g->grace |= intends(m, INTENT_GRACE);
	weigh_staging(g, m);
	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		uint32_t volume = volume_of_key(u->key);
		uint8_t full = volume ? g->full[volume - VOLUME_FIRST] : 0;
		uint8_t kind = key_kind(u->key);
		bool adds = txn__mut_flags(u) & PART_ADDS_DATA;

		g->several |= volume && g->volume && volume != g->volume;
		g->volume = volume ? volume : g->volume;
		if (full && u->kind == TXN_PUT &&
		    (kind == FS_KIND_DENTRY || kind == FS_KIND_INODE) && replaces(m, u->key))
			continue;
		g->makes_inode |= adds && kind == FS_KIND_INODE && !volume;
		if (full && kind == FS_KIND_DENTRY) {
			if (!g->names)
				g->names = mem_must_alloc(VOLUME_IDS * sizeof(*g->names));
			g->names[volume - VOLUME_FIRST] += adds - (u->kind == TXN_DELETE);
		} else if (full && adds) {
			g->exceeds |= kind == FS_KIND_INODE;
			g->written |= full;
		}
	}
	return 0;
}

/* Inodes that a mount of 0.3.0 has made have no volume, but their names do. */
int tsm_command_judge(struct slice command, const uint8_t full[VOLUME_IDS], uint32_t *verdict)
{
	struct growth g = {.full = full};
	struct command c;
	uint32_t count = decode_parts(command, &c);

	for (uint32_t i = 0; i < count && !c.lock_only; i++)
		if (!tsm_part_claimant(c.parts[i].body))
			(void)tsm_part_show(c.parts[i].body, weigh, &g);
	for (uint32_t i = 0; g.names && i < VOLUME_IDS; i++)
		g.exceeds |= g.names[i] > 0 && (g.makes_inode || full[i] & TSM_FULL_BYTES);
	mem_free(g.names);
	/* A client does not know which of the files that it deletes other mounts hold open. */
	if ((g.fits && !(g.written & TSM_FULL_STAGING)) || (g.grace && g.written == TSM_FULL_BYTES))
		return 0;
	if (g.exceeds || g.adopts)
		return ERR_QUOTA;
	if (!(g.written & TSM_FULL_BYTES))
		return 0;
	if (g.stages && !g.commits)
		return g.written & TSM_FULL_STAGING ? ERR_QUOTA : 0;
	if (g.several) /* the execution keeps only one sum */
		return ERR_QUOTA;
	*verdict |= TSM_AT_QUOTA;
	return 0;
}

/* ---- at execution ---- */

static int64_t cost_of(struct slice key, size_t len)
{
	return len == USAGE_ABSENT ? 0 : (int64_t)(txn_key_is_block(key) ? len : key.len + len);
}

void txn__growth_add(struct tsm *t, struct growth_sum *sum, struct slice key, uint64_t written,
		     size_t old_len, size_t new_len)
{
	uint8_t kind = key_kind(key);
	bool exempt = key_kind_is_bookkeeping(kind) ||
		      (new_len == USAGE_ABSENT && key_kind_is_reaped(kind));
	int64_t bytes = cost_of(key, new_len) - cost_of(key, old_len);

	sum->history |= old_len != USAGE_ABSENT && txn__pins_see(t, written, UINT64_MAX) && !exempt;
	sum->bytes += bytes;
	if ((kind == FS_KIND_BLOCK || kind == FS_KIND_XATTR) && volume_of_key(key))
		sum->volume_bytes += bytes; /* the leader has judged the rest */
}

int txn__growth_refusal(const struct tsm *t, const struct growth_sum *sum)
{
	if (t->part.flags & TSM_AT_QUOTA && sum->volume_bytes > 0)
		return ERR_QUOTA;
	if (t->part.flags & TSM_NO_SPACE && (sum->bytes > 0 || sum->history))
		return ERR_NOSPACE;
	return t->pins.short_of_space && sum->history ? ERR_NOSPACE : 0;
}
