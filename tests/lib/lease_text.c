#include "tests/lib/lease_text.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"

struct word {
	struct slice key, to, value;
	uint32_t limit;
	char sign;
};

static struct buf *scratch(void)
{
	static struct buf ring[1024];
	static unsigned next;
	struct buf *b = &ring[next++ % 1024];

	buf_reset(b);
	return b;
}

/* ---- from text ---- */

static uint64_t object_of(char digit)
{
	return (digit == '9' ? 0x7fffull << 48 : 0) | (uint64_t)(digit - '0');
}

static struct slice take_key(const char **at)
{
	struct buf *b = scratch();

	if (isdigit(**at)) {
		uint64_t object = object_of(*(*at)++);

		buf_add_be16(b, object >> 48);
		buf_add_be64(b, object);
	}
	while (isalpha(**at))
		buf_add_u8(b, *(*at)++);
	return buf_slice(b);
}

static struct slice reference(char digit)
{
	struct buf *b = scratch();

	for (unsigned i = 0; i < 8; i++)
		buf_add_u8(b, object_of(digit) >> 8 * i);
	return buf_slice(b);
}

static bool take_word(const char **at, struct word *w)
{
	*at += strspn(*at, " ");
	if (!**at)
		return false;
	*w = (struct word){.key = take_key(at)};
	if (**at == '.') {
		*at += 2;
		w->to = take_key(at);
		w->limit = **at == '/' ? strtoul(*at + 1, NULL, 10) : KV_WISH_KEYS_MAX;
	}
	w->sign = **at;
	if (w->sign == '=')
		w->value = (*at)[1] == '@' ? reference((*at)[2])
					   : slice_of(*at + 1, strcspn(*at + 1, " "));
	*at += strcspn(*at, " ");
	return true;
}

struct slice lease_key(const char *word)
{
	return take_key(&word);
}

static enum kv_fact_kind kind_of(const struct word *w)
{
	if (w->to.len)
		return KV_FACT_RANGE;
	if (w->sign != '?')
		return w->sign == '=' ? KV_FACT_VALUE : KV_FACT_ABSENT;
	if (w->key.len == 0)
		return KV_FACT_FORGET_ALL;
	return w->key.len == KV_OBJECT_SIZE ? KV_FACT_FORGET_OBJECT : KV_FACT_FORGET;
}

struct slice lease_facts(const char *words)
{
	struct buf *b = scratch();
	struct word w;

	while (take_word(&words, &w)) {
		struct kv_fact f = {
			.kind = kind_of(&w), .key = w.key, .to = w.to, .value = w.value};

		f.object = w.key.len ? be64_get(w.key.p + 2) : 0;
		f.version = TXN_VERSION_PROVISIONAL + 1;
		kv_fact_encode(b, &f);
	}
	return buf_slice(b);
}

struct slice lease_wishes(const char *words)
{
	struct buf *b = scratch();
	struct word w;

	while (take_word(&words, &w))
		kv_wish_encode(b, &(struct kv_wish){.key = w.key, .to = w.to, .limit = w.limit});
	return buf_slice(b);
}

void lease_mini(struct txn_mini *m, const char *words)
{
	struct word w;

	txn_mini_init(m);
	while (take_word(&words, &w)) {
		if (w.sign == '=')
			txn_put(m, w.key, w.value);
		else if (w.sign == '~')
			txn_touch_at(m, w.key, (struct txn_field){.width = 8}, 8);
		else if (w.sign == '-' && w.to.len)
			txn_delete_range(m, w.key, w.to);
		else if (w.sign == '-')
			txn_delete(m, w.key);
		else if (w.to.len)
			txn_scan(m, w.key, w.to, w.limit);
		else
			txn_get(m, w.key);
	}
}

/* ---- to text ---- */

static void add_key(struct buf *b, const char *before, struct slice key)
{
	buf_add_slice(b, slice_str(before));
	if (key.len == 0)
		return;
	buf_add_u8(b, '0' + key.p[KV_OBJECT_SIZE - 1]);
	buf_add(b, key.p + KV_OBJECT_SIZE, key.len - KV_OBJECT_SIZE);
}

static void add_value(struct buf *b, struct slice value)
{
	buf_add_u8(b, '=');
	if (value.len == 8 && value.p[0] <= 9) {
		buf_add_u8(b, '@');
		buf_add_u8(b, '0' + value.p[0]);
	} else {
		buf_add_slice(b, value);
	}
}

const char *lease_facts_text(struct slice facts)
{
	struct buf *b = scratch();
	struct kv_fact f;
	struct dec d;

	dec_init(&d, facts);
	while (kv_fact_next(&d, &f)) {
		add_key(b, b->len ? " " : "", f.key);
		if (f.kind == KV_FACT_FORGET_OBJECT)
			buf_add_u8(b, '0' + (uint8_t)f.object);
		if (f.kind == KV_FACT_VALUE)
			add_value(b, f.value);
		else if (f.kind == KV_FACT_RANGE)
			add_key(b, "..", f.to);
		else
			buf_add_u8(b, f.kind == KV_FACT_ABSENT ? '-' : '?');
	}
	buf_add_u8(b, 0);
	return d.err ? "malformed" : (const char *)b->data;
}

const char *lease_wishes_text(struct slice wishes)
{
	struct buf *b = scratch();
	struct kv_wish w;
	char limit[16];
	struct dec d;

	dec_init(&d, wishes);
	while (kv_wish_next(&d, &w)) {
		add_key(b, b->len ? " " : "", w.key);
		if (w.to.len == 0)
			continue;
		add_key(b, "..", w.to);
		buf_add(b, limit, snprintf(limit, sizeof(limit), "/%u", w.limit));
	}
	buf_add_u8(b, 0);
	return d.err ? "malformed" : (const char *)b->data;
}
