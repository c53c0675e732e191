#include "tests/lib/kv_lessor_fixture.h"

#include "tests/lib/txn_hand.h"

#define PLAIN_CLIENT 7u
#define OTHER_GROUP  2u

struct klf klf;

static void on_news(uint64_t conn, struct slice news)
{
	struct klf_holder *h = &klf.holders[conn];

	CHECK_TRUE(conn != PLAIN);
	CHECK_OK(kv_news_decode(news, &h->last));
	buf_add_slice(&h->facts, h->last.facts);
	h->last.facts = (struct slice){0};
}

void klf_open(uint32_t members, uint64_t grants_max)
{
	memset(&klf, 0, sizeof(klf));
	krf_open_leasing(&klf.group, members, grants_max);
	klf.group.on_news = on_news;
	klf.group.others = true;
	klf.leader = &klf.group.members[krf_elect(&klf.group)];
}

void klf_close(void)
{
	krf_close(&klf.group);
	for (unsigned i = 0; i <= BOB; i++)
		buf_release(&klf.holders[i].facts);
}

void klf_pass(uint64_t ns)
{
	krf_pass(&klf.group, ns);
}

static uint64_t client_of(enum klf_who who)
{
	return who == PLAIN ? PLAIN_CLIENT : who;
}

static uint64_t send_call(enum klf_who who, enum kv_leased_op op, const char *wishes,
			  struct slice rest)
{
	struct kv_caller c = {.conn = who, .call = ++klf.group.last_call, .type = KV_LEASED};
	struct kv_time t = {klf.group.now_ns, klf.group.now_ns + 1000 * NS_PER_S};
	struct kv_leased q = {.op = op,
			      .tenure = klf.holders[who].last.tenure,
			      .seen = klf.holders[who].last.number,
			      .sent_ns = t.mono_ns + KLF_AHEAD_NS,
			      .client = who,
			      .wishes = op == KV_LEASED_EXEC ? klf.waivers : lease_wishes(wishes)};
	struct buf body = BUF_INIT;

	if (who == PLAIN) {
		c.type = KV_EXEC;
		kv_replica_exec(klf.leader->replica, &c, rest, &t);
	} else {
		kv_leased_encode(&body, &q);
		buf_add_slice(&body, rest);
		kv_replica_leased(klf.leader->replica, &c, buf_slice(&body), &t);
	}
	buf_release(&body);
	krf_settle(&klf.group);
	return c.call;
}

static struct buf part_of(const char *words)
{
	struct txn_mini m;
	struct buf part;

	lease_mini(&m, words);
	part = txh_part(&m);
	txn_mini_release(&m);
	return part;
}

void klf_call(enum klf_who who, enum kv_leased_op op)
{
	send_call(who, op, "", (struct slice){0});
}

void klf_read(enum klf_who who, const char *words)
{
	struct buf part = part_of(words);

	send_call(who, KV_LEASED_READ, words, buf_slice(&part));
	buf_release(&part);
}

uint64_t klf_write(enum klf_who who, const char *words)
{
	struct txn_part part = {.group = KRF_GROUP, .body = part_of(words), .writes = true};
	struct tsm_request q = {.client = client_of(who),
				.sequence = ++klf.group.sequence,
				.home = lease_key(words),
				.parts = &part,
				.part_count = 1};
	struct buf command = BUF_INIT;
	uint64_t call;

	tsm_request_encode(&q, &command);
	call = send_call(who, KV_LEASED_EXEC, "", buf_slice(&command));
	buf_release(&command);
	buf_release(&part.body);
	return call;
}

bool klf_done(uint64_t call)
{
	int answer = krf_answer(&klf.group, call, NULL);

	if (answer != 1)
		CHECK_OK(answer);
	return answer == 0;
}

const char *klf_told(enum klf_who who)
{
	const char *text = lease_facts_text(buf_slice(&klf.holders[who].facts));

	buf_reset(&klf.holders[who].facts);
	return text;
}

const char *klf_ask(enum klf_who who, const char *words)
{
	(void)klf_told(who);
	klf_read(who, words);
	return klf_told(who);
}

void klf_hold(enum klf_who who, const char *words)
{
	CHECK_TRUE(*klf_ask(who, words) != '\0');
	klf_pass(50 * NS_PER_MS);
}

static void from_coordinator(enum klf_who who, struct message *m)
{
	struct buf b = BUF_INIT;

	m->from = OTHER_GROUP;
	m->id = txn_id_of(client_of(who), KLF_PREPARED);
	txn__enc_message(&b, m);
	kv_replica_txn(klf.leader->replica, buf_slice(&b));
	buf_release(&b);
	krf_settle(&klf.group);
}

void klf_prepare(enum klf_who who, const char *words)
{
	struct buf part = part_of(words);

	from_coordinator(who, &(struct message){.kind = MSG_PREPARE, .body = buf_slice(&part)});
	buf_release(&part);
}

void klf_commit(enum klf_who who)
{
	struct message m = {.kind = MSG_DECISION, .commit = true};

	m.stamp = klf.group.now_ns + 1001 * NS_PER_S;
	from_coordinator(who, &m);
	krf_pass(&klf.group, KV_WIND_UP_NS);
}

struct kv_lease_status klf_status(void)
{
	struct kv_lessor_totals totals = {0};
	struct kv_lease_status s = {0};

	kv_replica_lease_status(klf.leader->replica, klf.group.now_ns, &s, &totals);
	kv_lessor_totals_show(&totals, &s);
	return s;
}
