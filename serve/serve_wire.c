/* The bodies of KV_FILE; see serve_wire.h. */
#include "serve/serve_wire.h"

#include "base/err.h"

#define PATH_SENT_MAX (FS_PATH_MAX + 1) /* enough for fs/ to find it too long */
#define RESULT_MAX    4095

static void encode_call(struct buf *out, const struct fs_call *q)
{
	enc_u64(out, q->verb);
	enc_u64(out, q->count);
	for (uint32_t i = 0; i < q->count; i++) {
		struct slice path = q->items[i].path;

		enc_bytes(out, slice_of(path.p, path.len < PATH_SENT_MAX ? path.len : PATH_SENT_MAX));
		enc_bytes(out, q->items[i].value);
		enc_bool(out, q->items[i].absent);
	}
	enc_bool(out, q->follow);
	enc_bool(out, q->with_attr);
	enc_bool(out, q->expect_absent);
	enc_bytes(out, q->expected);
	enc_u64(out, q->ino);
	enc_u64(out, q->cursor);
	enc_u64(out, q->version);
	enc_u64(out, q->wait_ns);
}

static bool count_fits(const struct fs_call *q)
{
	if (q->verb == FS_MGET || q->verb == FS_MPUT)
		return q->count > 0;
	return q->count == (q->verb == FS_SWAP ? 2u : 1u);
}

static void decode_call(struct dec *d, struct fs_kv_item *items, struct fs_call *q)
{
	size_t room;

	q->verb = (enum fs_verb)dec_u64_max(d, FS_SWAP);
	q->count = dec_count(d, FS_CALL_ITEMS_MAX);
	q->items = items;
	room = fs_call_changes(q) ? FS_CALL_PART : 0;
	for (uint32_t i = 0; i < q->count; i++) {
		items[i] = (struct fs_kv_item){.path = dec_bytes(d, PATH_SENT_MAX)};
		items[i].value = dec_bytes(d, room);
		items[i].absent = dec_bool(d);
		room -= items[i].value.len;
	}
	q->follow = dec_bool(d);
	q->with_attr = dec_bool(d);
	q->expect_absent = dec_bool(d);
	q->expected = dec_bytes(d, q->verb == FS_CAS ? FS_CALL_PART : 0);
	q->ino = dec_u64(d);
	q->cursor = dec_u64_max(d, INT64_MAX);
	q->version = dec_u64(d);
	q->wait_ns = dec_u64_max(d, SERVE_WAIT_NS_MAX);
	if (!count_fits(q))
		dec_fail(d);
}

static void encode_user(struct buf *out, const struct fs_user *u)
{
	enc_u64(out, u->cred.uid);
	enc_u64(out, u->cred.gid);
	enc_u64(out, u->cred.umask);
	enc_u64(out, u->protected_symlinks);
	enc_u64(out, u->protected_regular);
	enc_u64(out, u->group_count);
	for (uint32_t i = 0; i < u->group_count; i++)
		enc_u64(out, u->groups[i]);
}

static void decode_user(struct dec *d, uint32_t *groups, struct fs_user *u)
{
	u->cred.uid = dec_u32(d);
	u->cred.gid = dec_u32(d);
	u->cred.umask = (uint32_t)dec_u64_max(d, 0777);
	u->protected_symlinks = dec_u8(d);
	u->protected_regular = dec_u8(d);
	u->group_count = dec_count(d, SERVE_GROUPS_MAX);
	u->groups = groups;
	for (uint32_t i = 0; i < u->group_count; i++)
		groups[i] = dec_u32(d);
}

void serve_request_encode(struct buf *out, const struct serve_request *q)
{
	encode_call(out, &q->call);
	encode_user(out, &q->user);
	enc_u64(out, q->limit_ns);
	enc_u64(out, q->before);
	enc_u64(out, q->behind);
	if (q->snapshot[0])
		enc_bytes(out, slice_str(q->snapshot));
}

static void decode_snapshot(struct dec *d, struct serve_request *q)
{
	struct slice name = dec_bytes(d, KV_SNAP_NAME_MAX);

	if (name.len == 0 || memchr(name.p, '\0', name.len) || q->call.verb > FS_LIST)
		dec_fail(d);
	else
		memcpy(q->snapshot, name.p, name.len);
}

int serve_request_decode(struct slice in, struct serve_room *room, struct serve_request *out)
{
	struct serve_request q = {.limit_ns = 0};
	size_t others = 0;
	struct dec d;

	dec_init(&d, in);
	decode_call(&d, room->items, &q.call);
	decode_user(&d, room->groups, &q.user);
	q.limit_ns = dec_u64_max(&d, SERVE_CALL_NS_MAX);
	if (!d.err && q.call.verb == FS_PUT)
		others = SERVE_PUT_MAX - room->items[0].value.len;
	q.before = (uint32_t)dec_u64_max(&d, others);
	q.behind = (uint32_t)dec_u64_max(&d, others - q.before);
	if (dec_rest(&d).len > 0)
		decode_snapshot(&d, &q);
	if (dec_end(&d) != 0 || (q.behind && room->items[0].value.len != FS_CALL_PART))
		return ERR_PROTO;
	*out = q;
	return 0;
}

void serve_reply_encode(struct buf *out, int result, const struct fs_answer *a)
{
	enc_u64(out, (uint64_t)-result);
	enc_u64(out, a->ino);
	enc_u64(out, a->mode);
	enc_u64(out, a->version);
	enc_u64(out, a->size);
	enc_u64(out, a->data_version);
	enc_u64(out, a->cursor);
	enc_u64(out, a->failed);
	enc_u64(out, a->inode_group);
	enc_u64(out, a->dentry_group);
	enc_u64(out, a->data_group);
	enc_u64(out, a->leader);
	enc_bytes(out, buf_slice(&a->data));
}

int serve_reply_decode(struct slice in, int *result, struct fs_answer *a)
{
	struct slice data;
	struct dec d;

	dec_init(&d, in);
	*result = -(int)dec_u64_max(&d, RESULT_MAX);
	a->ino = dec_u64(&d);
	a->mode = dec_u32(&d);
	a->version = dec_u64(&d);
	a->size = dec_u64_max(&d, FS_CALL_VALUE_MAX);
	a->data_version = dec_u64(&d);
	a->cursor = dec_u64(&d);
	a->failed = dec_u32(&d);
	a->inode_group = dec_u32(&d);
	a->dentry_group = dec_u32(&d);
	a->data_group = dec_u32(&d);
	a->leader = dec_u32(&d);
	data = dec_bytes(&d, REPLY_SIZE_MAX);
	return dec_end(&d) ? ERR_PROTO : buf_set(&a->data, data);
}
