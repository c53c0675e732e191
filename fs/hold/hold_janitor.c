/* The controller's stand-in for a trusted mount (README.md, "Tenants"). The usual fibers of a mount do
 * all its work. */
#include "fs/hold/hold.h"
#include "fs/volume.h"

#define LOOK_NS	  (100 * NS_PER_MS)
#define REFUSED_NS (10 * NS_PER_S) /* a standby takes no record, and a session costs meta entries */

/* A tenant's M names a cleaner, and so does a dead mount's until its sweep has ended. */
static bool has_work(struct fs *fs)
{
	struct hold_mounts m = {0};
	bool any = hold__mounts_read(fs, &m) != 0;

	for (uint32_t i = 0; i < m.count; i++)
		any |= m.v[i].rec.cleaner != 0;
	hold__mounts_release(&m);
	return any;
}

/* False: the duty has changed, or an interrupt has come. */
static bool rest(const struct kv_janitor *h, uint64_t ns)
{
	enum kv_janitor_duty duty = h->duty(h->node);

	for (uint64_t slept = 0; slept < ns; slept += LOOK_NS)
		if (duty == KV_JANITOR_LEAVES || fiber_sleep(LOOK_NS) != 0 || h->duty(h->node) != duty)
			return false;
	return true;
}

void fs_volumes_be_janitor(const struct kv_janitor *h)
{
	struct fs_backend b;
	struct fs *fs;
	struct msg m;
	int err;

	CHECK(kv_client_id(h->client) != 0);
	fs_backend_kv(&b, h->client, h->env, h->fibers);
	while ((err = fs_open(&b, NULL, &fs, &m)) == ERR_READ_ONLY && rest(h, REFUSED_NS))
		fs_backend_kv(&b, h->client, h->env, h->fibers);
	if (err)
		return;
	while (!fiber_interrupted() && !fs->replaced &&
	       (h->duty(h->node) == KV_JANITOR_STAYS ||
		(h->duty(h->node) == KV_JANITOR_FINISHES && has_work(fs))))
		(void)rest(h, HOLD_RETRY_NS);
	fs_close(fs);
}
