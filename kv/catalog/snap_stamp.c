/* All pins of a snapshot have the same stamp, so the answer of one group is enough. */
#include "kv/catalog/snap_internal.h"
#include "kv/snapshot_stamp.h"

static int ask_groups(struct kv_client *c, uint64_t id, uint64_t *stamp)
{
	struct snap_survey s;
	int err = kv__snap_survey(c, &s);

	err = err ? err : ERR_STALE;
	for (uint32_t g = 0; g < s.count && err && err != ERR_INTERRUPTED; g++) {
		const struct tsm_pin *pin = tsm_pins_find(&s.groups[g].pins, id);

		if (pin) {
			*stamp = pin->stamp;
			err = 0;
		}
	}
	kv__snap_survey_release(&s);
	return err;
}

int kv_snap_stamp(struct kv_client *c, const struct kv_snap *snap, uint64_t *stamp, struct msg *m)
{
	uint64_t deadline_ns = kv__deadline(c), backoff = BACKOFF_NS_MIN;
	int err;

	/* An election may outlast one survey. */
	while ((err = ask_groups(c, snap->id, stamp)) == ERR_TIMEOUT) {
		err = kv__pause(c, &backoff, deadline_ns);
		if (err)
			break;
	}
	return err ? msg_set(m, err, "snapshot %s: %s", snap->name, err_text(err)) : 0;
}
