#include "kv/access/ownership.h"

_Static_assert(KV_PASS_NUMBER_MAX < KV_ID_PASSES, "an id has room for every pass");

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
