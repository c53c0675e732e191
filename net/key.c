/* Public keys and their text. Pure. */
#include "net/key.h"

#include <string.h>

#define PREFIX	    "ed25519:"
#define PREFIX_SIZE (sizeof(PREFIX) - 1)
#define KEY_BITS    (8 * NET_KEY_SIZE)
#define DIGITS	    ((KEY_BITS + 5) / 6)

static_assert(PREFIX_SIZE + DIGITS + 1 == NET_KEY_TEXT_SIZE, "the text fits exactly");

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

bool net_public_is_set(const struct net_public *k)
{
	static const struct net_public none;

	return memcmp(k, &none, sizeof(none)) != 0;
}

bool net_public_same(const struct net_public *a, const struct net_public *b)
{
	return net_public_is_set(a) && memcmp(a, b, sizeof(*a)) == 0;
}

void net_public_format(const struct net_public *k, char out[NET_KEY_TEXT_SIZE])
{
	memcpy(out, PREFIX, PREFIX_SIZE);
	for (unsigned i = 0; i < DIGITS; i++) {
		unsigned at = 6 * i / 8;
		unsigned pair = k->bytes[at] * 256u + (at + 1 < NET_KEY_SIZE ? k->bytes[at + 1] : 0u);

		out[PREFIX_SIZE + i] = alphabet[pair >> (10 - 6 * i % 8) & 63];
	}
	out[PREFIX_SIZE + DIGITS] = '\0';
}

bool net_public_parse(const char *text, struct net_public *out)
{
	struct net_public k = {0};
	unsigned rest = 0, bits = 0, n = 0;

	if (strlen(text) != PREFIX_SIZE + DIGITS || strncmp(text, PREFIX, PREFIX_SIZE) != 0)
		return false;
	for (text += PREFIX_SIZE; *text; text++) {
		const char *digit = strchr(alphabet, *text);

		if (!digit)
			return false;
		rest = rest << 6 | (unsigned)(digit - alphabet);
		bits += 6;
		if (bits >= 8) {
			bits -= 8;
			k.bytes[n++] = (uint8_t)(rest >> bits);
			rest &= (1u << bits) - 1;
		}
	}
	if (rest || !net_public_is_set(&k)) /* a key has one text */
		return false;
	*out = k;
	return true;
}
