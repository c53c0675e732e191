/* Key files, tokens and the bodies of access control. Each item of an input is tried as each of them.
 * Requests and claims change one roster, which must always decode and list no key twice. */
#include "kv/access/token.h"
#include "kv/roster/access_rules.h"
#include "kv/roster/rotation.h"
#include "tests/fuzz/fuzz.h"

static int code_who(struct slice in, struct buf *out)
{
	struct kv_who w;
	int err = kv_who_decode(in, &w);

	if (!err)
		kv_who_encode(out, &w);
	return err;
}

static int code_present(struct slice in, struct buf *out)
{
	struct kv_present p;
	int err = kv_present_decode(in, &p);

	if (!err)
		kv_present_encode(out, &p);
	return err;
}

static int code_visitors(struct slice in, struct buf *out)
{
	struct kv_visitor *all = NULL;
	uint32_t count = 0;
	int err = kv_visitors_decode(in, &all, &count);

	for (uint32_t i = 0; i < count; i++)
		kv_visitor_encode(out, &all[i]);
	mem_free(all);
	return err;
}

static void try_texts(struct slice in)
{
	char text[KV_KEYFILE_SIZE];
	struct kv_keyfile k, again;
	struct kv_token t;

	if (kv_token_parse(in, &t) == 0) {
		size_t len = kv_token_format(&t, text), at = 0;

		for (size_t i = 0; i < in.len; i++) /* the input's visible ASCII is the token */
			if (in.p[i] > ' ' && in.p[i] <= '~')
				CHECK(at < len && in.p[i] == (uint8_t)text[at++]);
		CHECK(at == len);
		kv_token_release(&t);
	}
	if (kv_keyfile_parse(in, &k) == 0) {
		CHECK(kv_keyfile_parse(slice_of(text, kv_keyfile_format(&k, text)), &again) == 0);
		kv_keyfile_release(&again);
		kv_keyfile_release(&k);
	}
}

static int change(struct kv_roster *r, struct slice item)
{
	static struct kv_rotation rotation;
	struct kv_access_request q;
	struct slice secret;
	struct msg m = {""};
	int err;

	if (item.len == 2)
		return kv_access_claim(r, &(struct net_public){{item.p[0]}},
				       &(struct net_public){{item.p[1]}}, &m);
	if (r->access.door == KV_DOOR_CLOSED && kv_rotation_decode(item, &rotation, &secret) == 0 &&
	    (rotation.step == KV_ROTATE_BEGIN || rotation.step == KV_ROTATE_COMMIT))
		return kv_rotation_apply(r, &rotation, 1, &m);
	if (kv_access_request_decode(item, &q) != 0)
		return ERR_PROTO;
	err = kv_access_apply(r, &q, 1, &m);
	CHECK(err ? m.text[0] != '\0' : kv_access_apply(r, &q, 1, &m) == 0);
	kv_access_release(&q.with);
	return err;
}

static void feed(struct kv_roster *r, struct slice item)
{
	struct buf b = BUF_INIT;
	struct kv_roster next;

	fuzz_round_trip(code_who, item);
	fuzz_round_trip(code_present, item);
	fuzz_round_trip(code_visitors, item);
	try_texts(item);
	kv_roster_copy(&next, r);
	kv_roster_encode(&b, change(&next, item) == 0 ? &next : r);
	kv_roster_release(&next);
	kv_roster_release(r);
	CHECK(kv_roster_decode(buf_slice(&b), r) == 0);
	buf_release(&b);
	for (uint32_t i = 0; i < r->access.pass_count; i++) {
		const struct kv_pass *p = &r->access.passes[i];

		CHECK(!net_public_is_set(&p->key) || kv_access_by_key(&r->access, &p->key) == p);
		CHECK(p->state == KV_PASS_REVOKED || kv_access_by_name(&r->access, p->name) == p);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct kv_roster_node node = {1, .address = "a"};
	struct kv_roster_group g = {.epoch = 2, .members = {1, {1}}};
	struct kv_roster r, open = {.version = 3, .level = 2, .replicas = 1, .nodes = &node, 1, &g, 1};
	struct fuzz_in in = fuzz_in_of(data, size);

	kv_roster_copy(&r, &open);
	while (in.left.len > 0) {
		struct slice item = fuzz_item(&in);
		uint8_t *exact = fuzz_exact(item);

		feed(&r, slice_of(exact, item.len));
		mem_free(exact);
	}
	kv_roster_release(&r);
	return 0;
}
