/* Notes the files that programs write through shared mappings, and warns if another mount does the
 * same to one of them. Mounts report to different nodes, so such a mount asks each node in turn. */
#include <inttypes.h>

#include "base/logger.h"
#include "mount/mount_calls.h"
#include "observe/recording/mapped.h"

void mount__mapped_write(struct mount *mt, fs_ino ino)
{
	struct mount_calls *c = mt->calls;
	struct mount_mapped *place = c->mapped;
	uint64_t now = env_mono_ns(c->tracer.env);

	for (struct mount_mapped *m = place; m < c->mapped + DIGEST_MAPPED_MAX && place->ino != ino; m++)
		if (m->ino == ino || m->written_ns < place->written_ns)
			place = m;
	if (place->ino != ino || now - place->written_ns > MAPPED_RECENT_NS)
		place->warned = false;
	place->ino = ino;
	place->written_ns = now;
}

void mount__mapped_put(const struct mount_calls *c, struct digest *g)
{
	g->mapped_count = 0;
	for (const struct mount_mapped *m = c->mapped; m < c->mapped + DIGEST_MAPPED_MAX; m++)
		if (m->ino && g->now_ns - m->written_ns <= MAPPED_KEPT_NS)
			g->mapped[g->mapped_count++] =
				(struct digest_mapped){fs_ino_shown(m->ino), g->now_ns - m->written_ns};
}

static bool is_watched(const struct mount_mapped *m, uint64_t now_ns)
{
	return m->ino && !m->warned && m->written_ns + MAPPED_RECENT_NS >= now_ns;
}

static void warn(struct mount_calls *c, struct mount_mapped *m, uint64_t session)
{
	char path[TRACE_PATH_SIZE];

	busy_path(&c->busy, m->ino, NULL, path);
	log_warn("this mount and the mount of session %" PRIu64 " both write " LOG_NAME
		 " (inode %" PRIu64 ") through shared mappings. " MAPPED_ADVICE,
		 session, path, fs_ino_shown(m->ino));
	m->warned = true;
}

void mount__mapped_check(struct mount *mt, uint64_t timeout_ns)
{
	struct mount_calls *c = mt->calls;
	struct mount_mapped *m = c->mapped, *end = m + DIGEST_MAPPED_MAX;
	uint64_t now = env_mono_ns(c->tracer.env), session;
	struct buf vitals = BUF_INIT;

	while (m < end && !is_watched(m, now))
		m++;
	if (m < end && kv_client_vitals(mt->client, c->mapped_turn++, timeout_ns, &vitals) == 0)
		for (; m < end; m++)
			if (is_watched(m, now) &&
			    mapped_by_another(buf_slice(&vitals), c->digest.instance,
					      fs_ino_shown(m->ino), &session))
				warn(c, m, session);
	buf_release(&vitals);
}
