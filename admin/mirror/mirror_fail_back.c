/* A demoted store becomes the standby of the site that has taken its place. */
#include <time.h>

#include "admin/mirror/mirror_switch.h"
#include "base/check.h"
#include "base/err.h"
#include "base/fiber.h"

#define PENDING_LOOKS	100u /* at a snapshot that a killed command has asked for */
#define PENDING_LOOK_NS (100 * NS_PER_MS)

struct side {
	struct kv_client *client;
	const struct kv_site *site;
	struct kv_snap common; /* its snapshot that equals the other side's; id 0: none */
};

static bool has_followed(const struct side *follower, const struct side *source)
{
	return memcmp(follower->site->source, kv_client_layout(source->client)->cluster,
		      KV_CLUSTER_ID_SIZE) == 0;
}

/* Takes the last step of @follower, if both its snapshots exist, and it is the newest so far. */
static int consider_step(struct side *follower, struct side *source, struct msg *m)
{
	const struct kv_site *s = follower->site;
	struct kv_snap step, base;
	int err;

	if (!has_followed(follower, source) || !s->base.source_id ||
	    s->latest_id <= follower->common.id)
		return 0;
	err = kv_snap_find_id(follower->client, s->latest_id, &step, m);
	if (!err)
		err = kv_snap_find_id(source->client, s->base.source_id, &base, m);
	if (!err && base.time_ns == s->base.time_ns) { /* else disk images have brought the id back */
		follower->common = step;
		source->common = base;
	}
	return err == ERR_NOT_FOUND ? 0 : err;
}

static int find_common(struct side *own, struct side *other, struct msg *m)
{
	int err;

	if (!has_followed(other, own) && !has_followed(own, other))
		return msg_set(m, ERR_INVAL,
			       "this store has files of its own, and the other store is no mirror of "
			       "them");
	if (kv_site_is_standby(other->site))
		return msg_set(m, ERR_INVAL,
			       "the other store is still a standby: run `paxfs mirror promote` there");
	err = consider_step(other, own, m);
	return err ? err : consider_step(own, other, m);
}

/* The name has the time of the demotion, so a repeated command finds its snapshot again. */
static void name_after_demotion(const struct side *own, const char *prefix,
				char name[KV_SNAP_NAME_MAX + 1])
{
	time_t seconds = (time_t)(own->site->since_ns / NS_PER_S);
	size_t len = strlen(prefix);
	struct tm tm = {0};

	(void)gmtime_r(&seconds, &tm);
	memcpy(name, prefix, len + 1);
	(void)strftime(name + len, KV_SNAP_NAME_MAX + 1 - len, "-%Y-%m-%dT%H:%M:%S", &tm);
}

/* Only a comparison with it finds all unsent changes: a commit keeps the earlier times of its files. */
static int keep_common(const struct side *own, char name[KV_SNAP_NAME_MAX + 1], struct msg *m)
{
	if (own->common.kind == KV_SNAP_MANUAL)
		memcpy(name, own->common.name, sizeof(own->common.name));
	else
		name_after_demotion(own, "common", name);
	return kv_site_keep(own->client, &own->common, name, m);
}

static int keep_diverged(const struct side *own, struct kv_snap *out, struct msg *m)
{
	char name[KV_SNAP_NAME_MAX + 1];
	uint32_t looks = 0;
	int err;

	name_after_demotion(own, "diverged", name);
	do {
		err = kv_snap_create(own->client, &(struct kv_snap_request){.name = name}, out, m);
		if (err == ERR_EXISTS)
			err = kv_snap_find(own->client, name, out, m);
	} while (err == ERR_NOT_FOUND && ++looks < PENDING_LOOKS && fiber_sleep(PENDING_LOOK_NS) == 0);
	if (!err && out->id < own->site->last_id)
		return msg_set(m, ERR_EXISTS, "an older snapshot is named \"%s\"", name);
	return err;
}

/* Without a common snapshot, a promotion during the first step returns to the store's own files. */
static int become_standby(struct mirror *mi, const struct kv_snap *latest, const struct kv_snap *base,
			  struct msg *m)
{
	const struct kv_layout *source = kv_client_layout(mi->source);
	struct kv_site *s = &mi->site;

	CHECK(latest->id != 0);
	mirror_enter(s, MIRROR_OWN);
	s->state = KV_SITE_STANDBY;
	s->number = KV_CLUSTER_NUMBER(kv_client_layout(mi->standby)->version);
	s->final = false;
	s->latest_id = latest->id;
	s->base = (struct kv_site_step){base->id, base->time_ns};
	memcpy(s->source, source->cluster, sizeof(s->source));
	s->source_number = KV_CLUSTER_NUMBER(source->version);
	s->renumber = KV_CLUSTER_NUMBER(kv_client_layout(mi->standby)->version) + 1;
	return kv_site_put(mi->standby, s, m);
}

int mirror_fail_back(struct mirror *mi, struct mirror_return *out, struct msg *m)
{
	struct kv_site theirs;
	struct side own = {.client = mi->standby, .site = &mi->site};
	struct side other = {.client = mi->source, .site = &theirs};
	struct kv_snap kept = {.id = 0};
	bool diverged = true;
	int err = kv_site_get(mi->source, &theirs, m);

	CHECK(mi->site.state == KV_SITE_DEMOTED);
	err = err ? msg_wrap(m, err, "the source") : find_common(&own, &other, m);
	if (err)
		return err;
	err = kv_site_enforce(mi->standby, &mi->site, m); /* a rescue may have lost a seal */
	if (!err && own.common.id)
		err = mirror_has_changed(own.client, own.common.id, &diverged, m);
	if (!err && diverged)
		err = keep_diverged(&own, &kept, m);
	out->common[0] = '\0';
	if (!err && diverged && own.common.id)
		err = keep_common(&own, out->common, m);
	if (err)
		return msg_wrap(m, err, "cannot keep the unsent changes");
	out->common_ns = own.common.time_ns;
	memcpy(out->diverged, kept.name, sizeof(out->diverged));
	return become_standby(mi, own.common.id ? &own.common : &kept, &other.common, m);
}
