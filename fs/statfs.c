/* statfs(2): what room there is, as the store says, and inode numbers. */
#include "base/bytes.h"
#include "base/u64.h"
#include "fs/fs_internal.h"
#include "kv/layout.h"

#define STATFS_BLOCK 4096u
#define STATFS_BYTES (1ull << 50) /* of a store that does not say what it can hold */
#define STATFS_OLD   (3 * NS_PER_S)
#define STATFS_BRIEF (100 * NS_PER_MS) /* the same, while figures change or little is left */
#define OTHERS_MAX   (1ull << 30)      /* bytes that other mounts may have written since the figures */
#define OTHERS_NS    4u		       /* in which they may write one */
#define STATFS_WAIT  (1500 * NS_PER_MS) /* for newer figures */
#define STATFS_STEP  (2 * NS_PER_MS)

static int ask(struct fs *fs, struct fs_statfs *out, uint64_t *least)
{
	uint64_t total = STATFS_BYTES, free = STATFS_BYTES, used = 0;
	int err = fs->b.space ? fs->b.space(fs->b.ctx, &total, &free, least) : 0;

	if (!err)
		err = fs__counter_get(fs, &used);
	if (err)
		return err;
	*out = (struct fs_statfs){.block_size = STATFS_BLOCK,
				  .blocks = total / STATFS_BLOCK,
				  .blocks_free = free / STATFS_BLOCK,
				  .blocks_available = free / STATFS_BLOCK,
				  .files = FS_COUNTER_MASK,
				  .files_free = FS_COUNTER_MASK - fs_ino_shown(used)};
	return 0;
}

static void ask_task(struct fs *fs, struct fs_task *t)
{
	uint64_t written = fs->space.written, least = STATFS_BYTES;
	struct fs_statfs s;

	t->sleeping = true; /* closing does not wait for it */
	fs->space.err = t->stop ? ERR_CANCELED : ask(fs, &s, &least);
	t->sleeping = false;
	if (!fs->space.err) {
		uint64_t now = env_mono_ns(fs->b.env);

		fs->space.last = s;
		fs->space.least = least;
		fs->space.written -= written;
		fs->space.at_ns = now ? now : 1;
	}
	fs->space.asking = false;
}

void fs_statfs_ask(struct fs *fs)
{
	if (fs->space.asking)
		return;
	fs->space.since_ns = env_mono_ns(fs->b.env);
	fs->space.refused = false;
	fs->space.err = fs__background(fs, ask_task, 0);
	fs->space.asking = !fs->space.err;
}

static bool too_old(const struct fs *fs)
{
	uint64_t lasts_ns = fs->space.written ? STATFS_BRIEF : STATFS_OLD;

	/* df has waited for this failure already, when it opened the root. */
	if (fs->space.at_ns && fs->space.err &&
	    env_mono_ns(fs->b.env) - fs->space.since_ns < STATFS_OLD)
		return false;
	return !fs->space.at_ns || fs->space.refused ||
	       env_mono_ns(fs->b.env) - fs->space.at_ns > lasts_ns;
}

void fs__space_refused(struct fs *fs)
{
	fs->space.refused = true;
	fs->space.refused_ns = env_mono_ns(fs->b.env) | 1;
}

bool fs__space_is_short(struct fs *fs, uint64_t bytes)
{
	uint64_t now = env_mono_ns(fs->b.env), free = fs->space.least;
	uint64_t gone = fs->space.written + u64_min((now - fs->space.at_ns) / OTHERS_NS, OTHERS_MAX);
	uint64_t age = now - fs->space.since_ns;

	if (fs->b.space && (!fs->space.since_ns || age > STATFS_OLD ||
			    (age > STATFS_BRIEF && free < 2 * (bytes + gone))))
		fs_statfs_ask(fs);
	if (fs->space.refused_ns && now < fs->space.refused_ns + STATFS_OLD)
		return true;
	return fs->space.at_ns && free < bytes + gone;
}

/* While a majority is down, df tells what was so before: it is what one looks at then. Who asks again
 * meanwhile does not wait anew. */
int fs_statfs(struct fs *fs, struct fs_statfs *out)
{
	if (fs->live)
		fs = fs->live;
	if (too_old(fs))
		fs_statfs_ask(fs);
	while (fs->space.asking && env_mono_ns(fs->b.env) - fs->space.since_ns < STATFS_WAIT) {
		int err = fiber_sleep(STATFS_STEP);

		if (err)
			return err;
	}
	if (!fs->space.at_ns)
		return fs->space.err ? fs->space.err : ERR_TIMEOUT;
	*out = fs->space.last;
	return 0;
}
