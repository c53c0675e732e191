#include "kv/access/keyfile.h"

#include "base/bytes.h"
#include "base/err.h"

#define HEAD "paxfs-key 1"

static const char digits[] = "0123456789abcdef";

const struct net_public *kv_keyfile_cluster(const struct kv_keyfile *k)
{
	return k->next_secret && !k->next_number ? &k->next : &k->cluster;
}

const struct net_secret *kv_keyfile_secret_of(const struct kv_keyfile *k,
					      const struct net_public *cluster)
{
	if (net_public_same(&k->next, cluster))
		return k->next_secret;
	return net_public_same(&k->cluster, cluster) ? k->cluster_secret : NULL;
}

/* ---- words ---- */

char *kv__hex_put(char *out, const uint8_t *bytes, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		*out++ = digits[bytes[i] >> 4];
		*out++ = digits[bytes[i] & 15];
	}
	return out;
}

bool kv__hex_get(struct slice text, uint8_t *out, size_t count)
{
	if (text.len != 2 * count)
		return false;
	for (size_t i = 0; i < count; i++) {
		const char *high = memchr(digits, text.p[2 * i], sizeof(digits) - 1);
		const char *low = memchr(digits, text.p[2 * i + 1], sizeof(digits) - 1);

		if (!high || !low)
			return false;
		out[i] = (uint8_t)((high - digits) * 16 + (low - digits));
	}
	return true;
}

struct net_secret *kv__secret_get(struct slice hex)
{
	uint8_t bytes[NET_KEY_SIZE];
	struct net_secret *s = kv__hex_get(hex, bytes, sizeof(bytes)) ? net_secret_of(bytes) : NULL;

	explicit_bzero(bytes, sizeof(bytes));
	return s;
}

bool kv__word_get(struct slice text, char *out, size_t size)
{
	if (text.len >= size)
		return false;
	for (size_t i = 0; i < text.len; i++) {
		if (text.p[i] <= ' ' || text.p[i] > '~')
			return false;
		out[i] = (char)text.p[i];
	}
	out[text.len] = '\0';
	return true;
}

/* ---- writing ---- */

static char *put_secret(char *at, const char *label, const struct net_secret *s)
{
	return s ? kv__hex_put(stpcpy(at, label), s->bytes, NET_KEY_SIZE) : at;
}

static char *put_public(char *at, const char *label, const struct net_public *k)
{
	char text[NET_KEY_TEXT_SIZE];

	net_public_format(k, text);
	return net_public_is_set(k) ? stpcpy(stpcpy(at, label), text) : at;
}

static char *put_number(char *at, const char *label, uint32_t number)
{
	uint8_t bytes[sizeof(number)];

	be32_put(bytes, number);
	return number ? kv__hex_put(stpcpy(at, label), bytes, sizeof(bytes)) : at;
}

size_t kv_keyfile_format(const struct kv_keyfile *k, char out[KV_KEYFILE_SIZE])
{
	char *at = put_secret(stpcpy(out, HEAD), "\nsecret ", k->key);

	at = put_public(at, "\ncluster ", &k->cluster);
	if (k->endpoints[0])
		at = stpcpy(stpcpy(at, "\nendpoints "), k->endpoints);
	at = put_secret(at, "\ncluster-secret ", k->cluster_secret);
	at = put_public(at, "\ncreator ", &k->creator);
	at = put_secret(at, "\nnext-secret ", k->next_secret);
	at = put_number(at, "\nnext-number ", k->next_number);
	return (size_t)(stpcpy(at, "\n") - out);
}

/* ---- reading ---- */

static void skip_comment(struct slice *text)
{
	if (text->len == 0 || *text->p != '#')
		return;
	while (text->len > 0 && *text->p != '\n' && *text->p != '\r')
		*text = slice_of(text->p + 1, text->len - 1);
}

/* Editors and mail add only bytes that are no visible ASCII, so the reader skips those. A comment
 * begins only after such a gap, because the path of a socket may have a '#'. */
static void skip_gap(struct slice *text)
{
	while (text->len > 0 && (*text->p <= ' ' || *text->p > '~')) {
		*text = slice_of(text->p + 1, text->len - 1);
		skip_comment(text);
	}
}

static size_t get_visible(struct slice *text, char *out, size_t count)
{
	size_t len = 0;

	for (; len < count; *text = slice_of(text->p + 1, text->len - 1)) {
		skip_gap(text);
		if (text->len == 0)
			break;
		out[len++] = (char)*text->p;
	}
	return len;
}

static bool skip(struct slice *text, const char *label)
{
	struct slice rest = *text;

	for (char c; *label; label++)
		if (*label != ' ' && (!get_visible(&rest, &c, 1) || c != *label))
			return false;
	*text = rest;
	return true;
}

static bool get_secret(struct slice *text, struct net_secret **out)
{
	char hex[2 * NET_KEY_SIZE];

	if (*out)
		return false;
	*out = kv__secret_get(slice_of(hex, get_visible(text, hex, sizeof(hex))));
	explicit_bzero(hex, sizeof(hex));
	return *out != NULL;
}

static bool get_number(struct slice *text, uint32_t *out)
{
	uint8_t bytes[sizeof(*out)];
	char word[2 * sizeof(bytes)];
	struct slice hex = slice_of(word, get_visible(text, word, sizeof(word)));

	return !*out && kv__hex_get(hex, bytes, sizeof(bytes)) && (*out = be32_get(bytes)) != 0;
}

static bool get_public(struct slice *text, struct net_public *out)
{
	char word[NET_KEY_TEXT_SIZE];

	word[get_visible(text, word, sizeof(word) - 1)] = '\0';
	return !net_public_is_set(out) && net_public_parse(word, out);
}

static bool take_key(struct kv_keyfile *k, struct slice *text)
{
	if (skip(text, "secret"))
		return get_secret(text, &k->key);
	if (skip(text, "cluster-secret"))
		return get_secret(text, &k->cluster_secret);
	if (skip(text, "cluster"))
		return get_public(text, &k->cluster);
	if (skip(text, "next-secret"))
		return get_secret(text, &k->next_secret);
	if (skip(text, "next-number"))
		return get_number(text, &k->next_number);
	return skip(text, "creator") && get_public(text, &k->creator);
}

static bool begins_with_key(struct slice text)
{
	struct kv_keyfile k = {0};
	bool found = take_key(&k, &text);

	kv_keyfile_release(&k);
	return found;
}

/* Only the addresses have no fixed length. They end before the next key. */
static bool take_field(struct kv_keyfile *k, struct slice *text)
{
	if (!skip(text, "endpoints"))
		return take_key(k, text);
	if (k->endpoints[0])
		return false;
	for (size_t i = 0; i < sizeof(k->endpoints); i++)
		if (begins_with_key(*text) || !get_visible(text, &k->endpoints[i], 1))
			return true;
	return false;
}

int kv_keyfile_parse(struct slice text, struct kv_keyfile *out)
{
	struct kv_keyfile k = {0};
	bool ok;

	skip_comment(&text);
	ok = skip(&text, HEAD);
	for (skip_gap(&text); ok && text.len > 0; skip_gap(&text))
		ok = take_field(&k, &text);
	if (ok && k.cluster_secret) {
		struct net_public derived = net_secret_public(k.cluster_secret);

		ok = k.key && net_public_same(&derived, &k.cluster);
	}
	if (!ok) {
		kv_keyfile_release(&k);
		return ERR_CORRUPT;
	}
	if (k.next_secret)
		k.next = net_secret_public(k.next_secret);
	*out = k;
	return 0;
}

void kv_keyfile_release(struct kv_keyfile *k)
{
	net_secret_free(k->key);
	net_secret_free(k->cluster_secret);
	net_secret_free(k->next_secret);
	*k = (struct kv_keyfile){0};
}
