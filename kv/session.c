#include "kv/session.h"

#include <string.h>

#include "base/bytes.h"
#include "kv/layout.h"

#define CLOSED	    100000000000000ull
#define SERIALS	    1000000000000ull /* a rescue sets the count to a multiple of this */
#define SERIALS_MAX ((KV_IDS_PER_NUMBER - CLOSED) / KV_ID_PASSES)

uint64_t kv_id_make(uint64_t count, uint32_t pass)
{
	uint64_t serial = count % SERIALS;

	if (serial >= SERIALS_MAX)
		return 0;
	return count - count % KV_IDS_PER_NUMBER + CLOSED + serial * KV_ID_PASSES + pass;
}

bool kv_id_pass(uint64_t id, uint32_t *pass)
{
	if (id % KV_IDS_PER_NUMBER < CLOSED)
		return false;
	*pass = (uint32_t)(id % KV_ID_PASSES);
	return true;
}

void kv_session_key(struct buf *out, uint64_t id)
{
	kv_meta_key(out, KV_KEY_SESSION);
	buf_add_be64(out, id);
	buf_must(out); /* an empty one would stand for all keys */
}

uint64_t kv_session_deferral(struct slice record)
{
	const uint8_t *nul = NULL;

	if (record.len > KV_SESSION_HEAD)
		nul = memchr(record.p + KV_SESSION_HEAD, 0, record.len - KV_SESSION_HEAD);
	return nul && record.p + record.len - nul > 8 ? le64_get(nul + 1) : 0;
}
