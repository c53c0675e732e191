/* The table of features. */
#include "kv/features.h"

#include "base/check.h"

#define ADVERTISED_MAX 4u /* in one message */

#define X(name, level, source, text, advertised) {text, level, KV_BY_##source, advertised},
static const struct feature {
	const char *text;
	uint32_t level;
	enum kv_level_source source;
	bool advertised;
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
	return msg_set(m, err, "%s needs level %u: upgrade all nodes, then run `paxfs upgrade --finish`",
		       find(f)->text, find(f)->level);
}

uint32_t kv_level_to_finish(uint32_t level)
{
	return level > KV_LEVEL_FINISHED ? KV_LEVEL : KV_LEVEL_FINISHED;
}

const char *kv_features_above(uint32_t level, struct msg *m)
{
	const char *texts[ADVERTISED_MAX];
	uint32_t count = 0;

	for (uint32_t f = 0; f < KV_FEATURE_COUNT && count < ADVERTISED_MAX; f++)
		if (features[f].advertised && features[f].level > level &&
		    features[f].level <= kv_level_to_finish(level))
			texts[count++] = features[f].text;
	CHECK(count > 0);
	m->text[0] = '\0';
	for (uint32_t i = 0; i < count; i++)
		msg_add(m, "%s%s", i == 0 ? "" : i + 1 < count ? ", " : " and ", texts[i]);
	return m->text;
}
