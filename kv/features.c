/* The table of features. */
#include "kv/features.h"

#include "base/check.h"

#define X(name, level, source, text) {text, level, KV_BY_##source},
static const struct feature {
	const char *text;
	uint32_t level;
	enum kv_level_source source;
} features[] = {KV_FEATURES(X)};
#undef X

static const struct feature *find(enum kv_feature f)
{
	CHECK(f < KV_FEATURE_COUNT);
	CHECK(features[f].level <= KV_LEVEL);
	return &features[f];
}

bool kv_has(uint32_t level, enum kv_feature f)
{
	return level >= find(f)->level;
}

enum kv_level_source kv_feature_source(enum kv_feature f)
{
	return find(f)->source;
}

int kv_feature_refuse(enum kv_feature f, int err, struct msg *m)
{
	if (find(f)->level <= KV_LEVEL_FLOOR)
		return msg_set(m, err, "%s needs level %u, which some group lacks: see `paxfs upgrade`",
			       find(f)->text, find(f)->level);
	return msg_set(m, err, "%s needs level %u: upgrade all nodes, then run `paxfs upgrade --finish`",
		       find(f)->text, find(f)->level);
}
