#include "kv/repair/majority.h"

#include "base/check.h"
#include "base/limits.h"

struct majority majority_count(const void *votes, uint32_t members, majority_agree_fn *agree)
{
	struct majority m = {0};

	CHECK(members <= GROUP_REPLICAS_MAX);
	for (uint32_t a = 0; a < members; a++) {
		uint32_t agreed = 0;

		for (uint32_t b = 0; b < members; b++)
			agreed += agree(votes, a, b);
		m.votes += agree(votes, a, a);
		if (agreed > m.agreed) {
			m.agreed = agreed;
			m.best = a;
		}
	}
	CHECK(m.agreed <= m.votes);
	m.decides = 2 * m.agreed > members;
	return m;
}
