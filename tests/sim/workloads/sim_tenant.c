/* The tenant builds its frames without a client, so nothing repairs them. It knows all outside
 * keys. */
#include "tests/sim/workloads/sim_tenant.h"

#include "base/err.h"
#include "kv/session.h"
#include "kv/wire.h"
#include "net/loop.h"
#include "txn/machine/tsm.h"

#define CALL_NS	 (300 * NS_PER_MS)
#define FORGE_NS (40 * NS_PER_MS) /* a writer often waits for its own locks */
#define PAUSE_NS (30 * NS_PER_MS) /* at most, between two calls */

enum way { READ, PINNED, STORED, STALE, LEASED, LOGGED, LEASED_LOGGED, WATCH, POLL, LOCKED, WAYS };

static const char *const way_names[WAYS] = {
	"a read",	 "a read at a pin",	 "a stored read", "a stale read", "a leased read",
	"a logged read", "a leased logged read", "a watch",	  "a poll",	  "locked names"};

static struct sim_tenant t;

/* ---- items ---- */

static bool strays(void)
{
	bool yes = !t.honest && sim_chance(120000);

	t.strayed |= yes;
	return yes;
}

const struct fs_key *sim_tenant_key(bool outside, const char *kinds)
{
	for (;;) {
		const struct fs_key *k =
			&sim_estate.keys[outside].of[sim_below(sim_estate.keys[outside].count)];

		if (strchr(kinds, k->b[KEY_KIND_AT]))
			return k;
	}
}

/* A stray key lies outside, or is a block or an xattr, which are full of outside numbers. */
static const struct fs_key *some_key(const char *kinds)
{
	return strays() ? sim_tenant_key(true, kinds)
			: sim_tenant_key(false, strays() ? "BX" : kinds);
}

static void some_range(const char *kinds, struct fs_key *from, struct fs_key *to)
{
	*from = *some_key(kinds);
	from->len = FS_KEY_HEAD;
	fs__key_after(to, from);
	if (strays())
		fs__key_after(to, sim_tenant_key(true, "BDIX"));
	else if (strays())
		to->b[sim_below(to->len)] += (uint8_t)sim_between(1, 32);
}

static uint16_t some_offset(uint16_t honest)
{
	return strays() ? (uint16_t)(8 * sim_below(16)) : honest;
}

static uint8_t some_kind(uint8_t honest)
{
	return strays() ? (uint8_t) "BDIX"[sim_below(4)] : honest;
}

static void add_lookup(void)
{
	static const uint8_t first_block[8];
	uint32_t from = txn_get(&t.m, fs__key_slice(some_key("D")));

	from = txn_get_ref(&t.m, from, some_offset(0), some_kind('I'), (struct slice){0});
	for (bool more = sim_chance(500000); more; more = strays())
		from = txn_get_ref(&t.m, from, some_offset(FS_F_DATA_ID.offset), some_kind('B'),
				   slice_of(first_block, sizeof(first_block)));
}

static void add_write(struct slice key)
{
	if (sim_chance(500000))
		txn_delete(&t.m, key);
	else if (sim_chance(500000))
		txn_patch(&t.m, key, sim_below(16), slice_str("scribble"));
	else
		txn_add(&t.m, key, FS_F_UID, 1, true);
}

static void add_item(void)
{
	uint64_t kind = sim_below(7);
	struct fs_key a, b;

	some_range(kind == 0 ? "D" : "BDIX", &a, &b);
	if (kind == 0)
		txn_scan_ref(&t.m, fs__key_slice(&a), fs__key_slice(&b), 100, some_offset(0),
			     some_kind('I'), (struct slice){0});
	else if (kind == 1)
		(sim_chance(500000) ? txn_scan : txn_scan_keys)(&t.m, fs__key_slice(&a),
								fs__key_slice(&b), 100);
	else if (kind == 2)
		txn_get(&t.m, fs__key_slice(some_key("BDIX")));
	else if (kind == 3) /* it fails, and so returns the value */
		txn_if_absent(&t.m, fs__key_slice(some_key("BDIX")));
	else if (kind == 4 && !t.honest)
		txn_if_range_empty(&t.m, fs__key_slice(&a), fs__key_slice(&b));
	else
		add_lookup();
	if (strays())
		add_write(fs__key_slice(some_key("BDIX")));
}

/* ---- calls ---- */

int sim_tenant_route(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)to;
	*group = kv_layout_group_of(sim_estate.layout, key);
	return 0;
}

static void add_wishes(struct buf *out)
{
	for (uint64_t n = sim_between(1, 3); n > 0; n--) {
		struct fs_key a = *some_key("DIX"), b = {.len = 0};

		if (sim_chance(500000))
			some_range("DX", &a, &b);
		kv_wish_encode(out,
			       &(struct kv_wish){fs__key_slice(&a), fs__key_slice(&b), .limit = 9});
	}
}

static void begin_leased(enum kv_leased_op op)
{
	struct buf wishes = BUF_INIT;
	struct kv_leased q = {.op = strays() ? (enum kv_leased_op)sim_between(1, KV_LEASED_LEAVE)
					     : op};

	if (op == KV_LEASED_READ || strays())
		add_wishes(&wishes);
	q.wishes = buf_slice(&wishes);
	q.client = t.id;
	kv_leased_encode(&t.call, &q);
	buf_release(&wishes);
	t.type = KV_LEASED;
}

static struct slice home_key(void)
{
	return t.m.cond_count	? t.m.conds[0].key
	       : t.m.read_count ? t.m.reads[0].key
				: t.m.muts[0].key;
}

/* Encodes and empties the items. Only a logged request has more than the first part. */
static void add_parts(enum way way)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct tsm_request q = {.client = t.id, .home = home_key(), .parts = parts};

	if (txn_split(&t.m, sim_tenant_route, NULL, parts, &q.part_count) != 0)
		q.part_count = 0;
	(void)sim_tenant_route(NULL, q.home, q.home, &t.group);
	for (uint32_t i = 1; i < q.part_count; i++)
		if (parts[i].group == t.group) {
			struct txn_part home = parts[i];

			parts[i] = parts[0];
			parts[0] = home;
		}
	q.mark = t.sequence;
	q.sequence = ++t.sequence;
	if (q.part_count == 0)
		sim_violation("the tenant cannot encode its items");
	if (way == LOGGED || way == LEASED_LOGGED)
		tsm_request_encode(&q, &t.call);
	else if (way == PINNED)
		tsm_read_at(&t.call, sim_estate.snapshot, buf_slice(&parts[0].body));
	else if (way == STORED)
		tsm_read_stored(&t.call, sim_chance(500000), buf_slice(&parts[0].body));
	else if (way == STALE)
		kv_stale_read_encode(&t.call, NS_PER_S, buf_slice(&parts[0].body));
	else
		buf_add_slice(&t.call, buf_slice(&parts[0].body));
	txn_parts_release(parts, q.part_count);
	txn_mini_reset(&t.m);
}

static uint32_t some_volume(void)
{
	return strays() ? (uint32_t)sim_below(2) * sim_estate.volumes[1] : sim_estate.volumes[0];
}

static void add_poll(void)
{
	struct kv_feed_request q = {KV_FEED_POLL, 1, t.cursors[t.group], .volume = some_volume()};

	memset(q.filter.bits, 0xff, sizeof(q.filter.bits));
	kv_feed_request_encode(&t.call, &q);
}

static void build(enum way way)
{
	const struct fs_key *key = sim_tenant_key(false, "DI");

	buf_reset(&t.call);
	t.type = way == STALE ? KV_READ_STALE : way == LOGGED ? KV_EXEC : KV_READ;
	if (way == WATCH || way == POLL)
		t.type = sim_chance(800000) ? KV_WATCH : KV_KEEP;
	t.strayed = false;
	if (way == WATCH && strays())
		key = sim_tenant_key(true, "DI");
	t.group = kv_layout_group_of(sim_estate.layout, fs__key_slice(key));
	if (way == LEASED || way == LEASED_LOGGED)
		begin_leased(way == LEASED ? KV_LEASED_READ : KV_LEASED_EXEC);
	if (way == WATCH) {
		kv_watch_request_encode(&t.call,
					&(struct kv_watch_request){1, 0, fs__key_slice(key)});
	} else if (way == POLL) {
		add_poll();
	} else if (way == LOCKED) {
		tsm_read_locked_names(&t.call, some_volume());
	} else {
		for (uint64_t n = sim_between(1, way == LOGGED ? 3 : 2); n > 0; n--)
			add_item();
		add_parts(way);
	}
}

static const char *address_of_leader(uint32_t group)
{
	uint32_t leader = sim_cluster_leader(group);

	return sim_door_address(leader ? leader : sim_node_any()->id);
}

/* Returns the error of the transport, or of the envelope. */
static int send_call(struct sim_client_env *e)
{
	const char *address = t.type == KV_READ_STALE ? sim_door_address(sim_node_any()->id)
						      : address_of_leader(t.group);
	struct kv_envelope answer = {0};
	uint64_t wait_ns = sim_estate.writes && !t.honest && t.id ? FORGE_NS : CALL_NS;
	struct buf frame = BUF_INIT;
	int err;

	if (wait_ns == FORGE_NS &&
	    sim_chance(sim_estate.reuse_ppm)) /* its next command races this one */
		wait_ns = sim_between(1, 200 * NS_PER_US);
	if (t.call.len > 0)
		kv_group_request_encode(&frame, t.group, buf_slice(&t.call));
	err = e->transport->call(e->transport, address, t.type,
				 &(struct slice){frame.data, frame.len}, 1,
				 env_mono_ns(loop_env(e->loop)) + wait_ns, &t.reply);
	buf_release(&frame);
	if (!err)
		err = kv_envelope_decode(buf_slice(&t.reply), &answer);
	t.answer = answer.body;
	return err ? err : answer.err;
}

/* Opens a session if it has none, and renews it otherwise. */
static void tend_session(struct sim_client_env *e)
{
	static const struct txn_field stamp = {.width = 8};
	uint8_t record[KV_SESSION_HEAD] = {0};
	struct buf key = BUF_INIT;
	struct dec d;

	buf_reset(&t.call);
	t.group = 0;
	t.type = KV_OPEN;
	if (!t.id && send_call(e) != 0)
		return;
	dec_init(&d, t.answer);
	kv_session_key(&key, t.id ? t.id : dec_u64(&d));
	if (t.id) {
		txn_if_exists(&t.m, buf_slice(&key));
	} else {
		t.id = be64_get(key.data + key.len - 8);
		le64_put(record + KV_SESSION_HEAD_OLD, 20 * NS_PER_S);
		txn_if_absent(&t.m, buf_slice(&key));
		txn_put_always(&t.m, buf_slice(&key), slice_of(record, sizeof(record)));
		txn_set_now(&t.m, buf_slice(&key), (struct txn_field){.offset = 8, .width = 8});
	}
	txn_set_now(&t.m, buf_slice(&key), stamp);
	buf_release(&key);
	t.type = KV_EXEC;
	add_parts(LOGGED);
	if (send_call(e) == ERR_SESSION)
		t.id = 0;
}

/* The nodes then close the session in all groups. */
static void leave(struct sim_client_env *e)
{
	struct buf key = BUF_INIT;

	kv_session_key(&key, t.id);
	txn_delete(&t.m, buf_slice(&key));
	buf_release(&key);
	buf_reset(&t.call);
	t.type = KV_EXEC;
	t.id = 0;
	add_parts(LOGGED);
	(void)send_call(e);
}

/* ---- mutations of bytes ---- */

/* A writer would read a whole outside key back from a value. */
static void garble(void)
{
	const struct fs_key *other = sim_tenant_key(true, "BDIX");
	size_t at = sim_below(t.call.len), len = sim_between(2, FS_KEY_HEAD - sim_estate.writes);
	const uint8_t *own = memmem(t.call.data, t.call.len, sim_tenant_key(false, "BDIX")->b, 2);

	switch (sim_below(6)) {
	case 0:
		t.call.data[at] ^= (uint8_t)(1u << sim_below(8));
		break;
	case 1:
		t.call.data[at] = (uint8_t)sim_random();
		break;
	case 2:
		buf_resize(&t.call, at + 1);
		break;
	case 3:
		buf_add_slice(&t.call, fs__key_slice(other));
		break;
	case 4:
		t.type = (uint8_t)sim_between(KV_MAP, KV_PACKED + 1);
		break;
	default:
		at = own ? (size_t)(own - t.call.data) : at;
		memcpy(t.call.data + at, other->b, at + len < t.call.len ? len : t.call.len - at);
	}
}

/* ---- the callers ---- */

/* True: the answer has what an honest call of this way asks for. */
static bool try_once(struct sim_client_env *e, enum way way)
{
	bool garbles = !t.honest && sim_chance(250000);
	struct dec d;
	int err;

	build(way);
	for (bool more = garbles; more; more = sim_chance(300000))
		garble();
	if (garbles && sim_chance(100000)) { /* most frames without keys take no body */
		t.type = (uint8_t)sim_between(KV_MAP, KV_PACKED + 1);
		buf_reset(&t.call);
	}
	err = send_call(e);
	if (err == ERR_ACCESS && t.honest && t.id)
		sim_violation("a node refuses %s of the tenant's own files", way_names[way]);
	if (err == ERR_ACCESS)
		sim_fault_note(SIM_FAULT_TENANT_REFUSED);
	if (err || garbles)
		return false;
	if (way == WATCH && t.strayed)
		sim_violation("the tenant watches an outside key");
	if (way == POLL) {
		dec_init(&d, t.answer);
		(void)dec_bool(&d);
		t.cursors[t.group] = kv_feed_cursor_decode(&d);
	}
	return way == WATCH || way == LOCKED ||
	       (t.answer.len > 0 && memmem(t.answer.p, t.answer.len, SIM_INSIDE, 8));
}

/* True: the store has carried out a write. */
static bool forge_once(struct sim_client_env *e, enum sim_forgery what)
{
	uint64_t stamp;
	uint32_t failed;
	int err, status;

	buf_reset(&t.call);
	t.type = strays() ? KV_ADMIN : KV_EXEC;
	if (strays())
		begin_leased(KV_LEASED_EXEC);
	sim_forger_build(&t, what);
	while (!t.honest && sim_chance(150000))
		garble();
	err = send_call(e);
	if (err == ERR_ACCESS)
		sim_fault_note(SIM_FAULT_TENANT_REFUSED);
	if (!err)
		err = tsm_reply_head(t.answer, &status, &stamp, &failed);
	sim_note("forgery %u: %s, %s", what, err_text(err), err_text(err ? 0 : status));
	if (err == ERR_SESSION ||
	    (!err && status == ERR_SESSION && !t.honest && sim_chance(300000)))
		leave(e);
	return !err && sim_forger_hears(status, stamp);
}

static void forge_honestly(struct sim_client_env *e, enum sim_forgery what)
{
	t.honest = true;
	do {
		tend_session(e);
		fiber_sleep(PAUSE_NS);
	} while (!t.id || !forge_once(e, what));
}

/* Steps of one kind come in a row, so that most large commits and claims get somewhere. */
static void forge(struct sim_client_env *e)
{
	enum sim_forgery what = SIM_FORGE_FILES;

	for (t.honest = false; !sim_estate.finishing; fiber_sleep(sim_below(PAUSE_NS / 8))) {
		if (sim_chance(what == SIM_FORGE_END ? 900000 : 120000))
			what = sim_chance(300000) ? SIM_FORGE_FILES : sim_below(SIM_FORGE_END + 1);
		if (what == SIM_FORGE_CLAIM && !sim_estate.claims && !strays())
			what = SIM_FORGE_RECORDS;
		if (!t.id || sim_chance(10000))
			tend_session(e);
		else if (sim_chance(5000))
			leave(e);
		else if (sim_chance(120000))
			(void)try_once(e, (enum way)sim_below(WAYS));
		else
			(void)forge_once(e, what);
	}
	if (t.id)
		leave(e);
}

void sim_tenant_return(struct sim_client_env *e)
{
	struct kv_client_config cfg = sim_tenant_client(e);
	struct kv_client *c; /* only for the layout */
	struct msg m;

	cfg.session = false;
	while (kv_client_open(&cfg, &c, &m) != 0)
		fiber_sleep(CALL_NS);
	sim_estate.layout = kv_client_layout(c);
	forge_honestly(e, SIM_FORGE_LARGE);
	if (sim_estate.claims)
		forge_honestly(e, SIM_FORGE_CLAIM);
	kv_client_close(c);
}

void sim_tenant_work(struct sim_client_env *e)
{
	txn_mini_init(&t.m);
	t.honest = true;
	while (!t.id)
		for (int i = 0; i < 3; i++, fiber_sleep(CALL_NS))
			tend_session(e);
	for (enum way way = 0; way < WAYS; way++)
		for (sim_estate.awaited = way_names[way]; !try_once(e, way);)
			fiber_sleep(PAUSE_NS);
	sim_estate.awaited = "a write";
	sim_estate.is_forging = sim_estate.writes;
	if (sim_estate.writes)
		fiber_sleep(NS_PER_S); /* the landlord finishes its last change inside */
	for (enum sim_forgery what = 0; sim_estate.writes && what <= SIM_FORGE_LARGE; what++)
		forge_honestly(e, what);
	sim_estate.awaited = NULL;
	if (sim_estate.writes)
		forge(e);
	for (t.honest = false; !sim_estate.finishing; fiber_sleep(sim_below(PAUSE_NS)))
		if (sim_chance(20000))
			tend_session(e);
		else if (try_once(e, (enum way)sim_below(WAYS)))
			sim_fault_note(SIM_FAULT_TENANT_SERVED);
}

/* Watchers take the notice of a close as proof that a file is complete. */
void sim_reader_notify(struct sim_client_env *e)
{
	struct buf notices = BUF_INIT, call = BUF_INIT, frame = BUF_INIT;
	int err;

	kv_hint_encode(&notices, KV_HINT_CLOSED, fs__key_slice(sim_tenant_key(true, "I")));
	kv_feed_request_encode(
		&call, &(struct kv_feed_request){KV_FEED_NOTICES, .notices = buf_slice(&notices)});
	kv_group_request_encode(&frame, 1, buf_slice(&call));
	do {
		fiber_sleep(CALL_NS);
		err = kv_client_admin(e->transport, loop_env(e->loop), address_of_leader(1),
				      KV_WATCH, buf_slice(&frame), CALL_NS, &call);
		if (!err)
			sim_violation("a node takes a notice from a read-only mount");
	} while (err != ERR_ACCESS || !e->trust.who.pass.number);
	buf_release(&notices);
	buf_release(&call);
	buf_release(&frame);
}
