#include "kv/access/keyfile.h"

#include "base/err.h"
#include "base/utf8.h"

#define HEAD "paxfs-key 1"

static const char digits[] = "0123456789abcdef";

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

size_t kv_keyfile_format(const struct kv_keyfile *k, char out[KV_KEYFILE_SIZE])
{
	char *at = put_secret(stpcpy(out, HEAD), "\nsecret ", k->key);

	at = put_public(at, "\ncluster ", &k->cluster);
	if (k->endpoints[0])
		at = stpcpy(stpcpy(at, "\nendpoints "), k->endpoints);
	at = put_secret(at, "\ncluster-secret ", k->cluster_secret);
	at = put_public(at, "\ncreator ", &k->creator);
	return (size_t)(stpcpy(at, "\n") - out);
}

/* ---- reading ---- */

static struct slice next_line(struct slice *text)
{
	struct slice line = {text->p, 0};

	while (text->len > 0) {
		text->len--;
		if (*text->p++ == '\n')
			break;
		line.len++;
	}
	if (line.len > 0 && line.p[line.len - 1] == '\r')
		line.len--;
	return line;
}

static bool skip(struct slice *line, const char *label)
{
	if (!slice_has_prefix(*line, slice_str(label)))
		return false;
	*line = slice_of(line->p + strlen(label), line->len - strlen(label));
	return true;
}

static bool get_public(struct slice word, struct net_public *out)
{
	char text[NET_KEY_TEXT_SIZE];

	return !net_public_is_set(out) && kv__word_get(word, text, sizeof(text)) &&
	       net_public_parse(text, out);
}

static bool take_line(struct kv_keyfile *k, struct slice line)
{
	if (skip(&line, "secret "))
		return !k->key && (k->key = kv__secret_get(line)) != NULL;
	if (skip(&line, "cluster-secret "))
		return !k->cluster_secret && (k->cluster_secret = kv__secret_get(line)) != NULL;
	if (skip(&line, "cluster "))
		return get_public(line, &k->cluster);
	if (skip(&line, "creator "))
		return get_public(line, &k->creator);
	if (skip(&line, "endpoints "))
		return !k->endpoints[0] && kv__word_get(line, k->endpoints, sizeof(k->endpoints));
	return line.len == 0;
}

int kv_keyfile_parse(struct slice text, struct kv_keyfile *out)
{
	struct kv_keyfile k = {0};
	bool ok;

	(void)skip(&text, UTF8_BOM);
	ok = slice_eq(next_line(&text), slice_str(HEAD));
	while (ok && text.len > 0)
		ok = take_line(&k, next_line(&text));
	if (ok && k.cluster_secret) {
		struct net_public derived = net_secret_public(k.cluster_secret);

		ok = k.key && net_public_same(&derived, &k.cluster);
	}
	if (!ok) {
		kv_keyfile_release(&k);
		return ERR_CORRUPT;
	}
	*out = k;
	return 0;
}

void kv_keyfile_release(struct kv_keyfile *k)
{
	net_secret_free(k->key);
	net_secret_free(k->cluster_secret);
	*k = (struct kv_keyfile){0};
}
