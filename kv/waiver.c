#include "kv/waiver.h"

#include "base/limits.h"

#define MESSAGE_KIND 0u /* those of txn/ begin at 1 */

void kv_waiver_encode(struct buf *out, const struct kv_waiver *w)
{
	enc_u64(out, w->group);
	enc_u64(out, w->tenure.ballot);
	enc_u64(out, w->tenure.holder);
	enc_u64(out, w->seen);
}

bool kv_waiver_next(struct dec *d, struct kv_waiver *out)
{
	struct kv_waiver w;

	if (d->err || dec_rest(d).len == 0)
		return false;
	w.group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
	w.tenure.ballot = dec_u64(d);
	w.tenure.holder = dec_u64(d);
	w.seen = dec_u64(d);
	if (!d->err)
		*out = w;
	return !d->err;
}

void kv_waiver_message_encode(struct buf *out, uint64_t client, uint64_t sequence,
			      const struct kv_waiver *w)
{
	enc_u64(out, MESSAGE_KIND);
	enc_u64(out, client);
	enc_u64(out, sequence);
	kv_waiver_encode(out, w);
}

bool kv_waiver_message_decode(struct slice in, uint64_t *client, uint64_t *sequence,
			      struct kv_waiver *out)
{
	struct dec d;

	dec_init(&d, in);
	if (dec_u64(&d) != MESSAGE_KIND)
		return false;
	*client = dec_u64(&d);
	*sequence = dec_u64(&d);
	return kv_waiver_next(&d, out) && dec_end(&d) == 0;
}
