#include "kv/access/ownership.h"

#include "base/err.h"

static_assert(KV_PASS_NUMBER_MAX < KV_ID_PASSES, "an id has room for every pass");

uint32_t kv_id_owner(const struct kv_access *a, uint64_t id)
{
	uint32_t pass;

	if (kv_id_pass(id, &pass))
		return pass;
	for (uint32_t i = 0; i < a->adopted_count; i++)
		if (a->adopted[i].client == id)
			return a->adopted[i].pass;
	return 0;
}

int kv_id_check(const struct kv_access *a, uint64_t id, uint32_t pass)
{
	uint32_t owner = kv_id_owner(a, id), named;

	if (owner == pass)
		return 0;
	return owner == 0 && !kv_id_pass(id, &named) ? ERR_SESSION : ERR_ACCESS;
}
