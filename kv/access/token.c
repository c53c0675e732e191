#include "kv/access/token.h"

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"

#define HEAD	     "paxfs-token-1:"
#define KEY_DIGITS   ((size_t)2 * NET_KEY_SIZE)
#define AT_CRC	     (sizeof(HEAD) - 1)
#define AT_CLUSTER   (AT_CRC + 8)
#define AT_SECRET    (AT_CLUSTER + KEY_DIGITS)
#define AT_ENDPOINTS (AT_SECRET + KEY_DIGITS + 1)

size_t kv_token_format(const struct kv_token *t, char out[KV_TOKEN_SIZE])
{
	char *at = kv__hex_put(out + AT_CLUSTER, t->cluster.bytes, NET_KEY_SIZE);
	uint8_t crc[4];
	size_t len;

	at = kv__hex_put(at, t->secret->bytes, NET_KEY_SIZE);
	len = (size_t)(stpcpy(stpcpy(at, "@"), t->endpoints) - out);
	le32_put(crc, crc32c(0, out + AT_CLUSTER, len - AT_CLUSTER));
	kv__hex_put(stpcpy(out, HEAD), crc, sizeof(crc));
	return len;
}

static int parse_word(struct slice text, struct kv_token *out)
{
	struct kv_token t = {0};
	uint8_t crc[4];

	if (text.len <= AT_ENDPOINTS || !slice_has_prefix(text, slice_str(HEAD)) ||
	    text.p[AT_ENDPOINTS - 1] != '@' ||
	    !kv__hex_get(slice_of(text.p + AT_CRC, 2 * sizeof(crc)), crc, sizeof(crc)) ||
	    le32_get(crc) != crc32c(0, text.p + AT_CLUSTER, text.len - AT_CLUSTER))
		return ERR_INVAL;
	if (!kv__hex_get(slice_of(text.p + AT_CLUSTER, KEY_DIGITS), t.cluster.bytes, NET_KEY_SIZE) ||
	    !net_public_is_set(&t.cluster) ||
	    !kv__word_get(slice_of(text.p + AT_ENDPOINTS, text.len - AT_ENDPOINTS), t.endpoints,
			  sizeof(t.endpoints)))
		return ERR_INVAL;
	t.secret = kv__secret_get(slice_of(text.p + AT_SECRET, KEY_DIGITS));
	if (!t.secret)
		return ERR_INVAL;
	*out = t;
	return 0;
}

/* Editors and mail add only bytes that no token has, and the checksum guards the rest. */
int kv_token_parse(struct slice text, struct kv_token *out)
{
	uint8_t word[KV_TOKEN_SIZE];
	size_t len = 0;
	int err;

	for (size_t i = 0; i < text.len && len < sizeof(word); i++)
		if (text.p[i] > ' ' && text.p[i] <= '~')
			word[len++] = text.p[i];
	err = len ? parse_word(slice_of(word, len), out) : ERR_NOT_FOUND;
	explicit_bzero(word, len);
	return err;
}

void kv_token_release(struct kv_token *t)
{
	net_secret_free(t->secret);
	*t = (struct kv_token){0};
}
