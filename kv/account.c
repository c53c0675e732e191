#include "kv/account.h"

#include <string.h>

#include "base/check.h"

void kv_account_encode(struct buf *out, const struct kv_account *a)
{
	size_t len = sizeof(a->behind);

	CHECK(a->known);
	while (len > 0 && a->behind[len - 1] == 0)
		len--;
	enc_bool(out, a->exhausted);
	enc_bool(out, a->freeing);
	enc_u64(out, a->disk);
	enc_u64(out, a->sharers);
	enc_u64(out, a->leaders);
	enc_u64(out, a->writable);
	enc_u64(out, a->spare);
	enc_u64(out, a->intake);
	enc_u64(out, a->garbage);
	enc_bytes(out, slice_of(a->behind, len));
}

void kv_account_decode(struct dec *d, struct kv_account *out)
{
	struct kv_account a = {.known = true};
	struct slice behind;

	a.exhausted = dec_bool(d);
	a.freeing = dec_bool(d);
	a.disk = dec_u64(d);
	a.sharers = (uint32_t)dec_u64_max(d, NODES_MAX);
	a.leaders = (uint32_t)dec_u64_max(d, NODES_MAX);
	a.writable = dec_u64_max(d, KV_ACCOUNT_BYTES_MAX);
	a.spare = dec_u64_max(d, KV_ACCOUNT_BYTES_MAX);
	a.intake = dec_u64_max(d, KV_ACCOUNT_BYTES_MAX);
	a.garbage = dec_u64_max(d, KV_ACCOUNT_BYTES_MAX);
	behind = dec_bytes(d, sizeof(a.behind));
	if (a.sharers == 0)
		dec_fail(d);
	if (d->err)
		return;
	if (behind.len > 0)
		memcpy(a.behind, behind.p, behind.len);
	*out = a;
}

void kv_account_set_behind(struct kv_account *a, uint32_t group)
{
	CHECK(group < GROUPS_MAX);
	a->behind[group / 8] |= (uint8_t)(1u << group % 8);
}

bool kv_account_is_behind(const struct kv_account *a, uint32_t group)
{
	CHECK(group < GROUPS_MAX);
	return a->behind[group / 8] >> group % 8 & 1;
}

bool kv_account_is_down(const struct kv_account *a, uint32_t group)
{
	return a->exhausted || kv_account_is_behind(a, group);
}

uint64_t kv_account_free(const struct kv_account *a)
{
	return a->writable + a->garbage;
}
