#include <errno.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>

#include "base/bytes.h"
#include "base/logger.h"
#include "base/mem.h"
#include "net/crypto.h"

void crypto_must(bool ok)
{
	char why[256];

	if (ok)
		return;
	ERR_error_string_n(ERR_get_error(), why, sizeof(why));
	logger_die("OpenSSL failed: %s", why);
}

/* OpenSSL copies keys to its ordinary heap, stacks and registers. Marking pages would miss these. */
static struct net_secret *secret_new(void)
{
	if (prctl(PR_SET_DUMPABLE, 0, 0, 0, 0))
		logger_die("cannot keep keys out of core files: %s", strerror(errno));
	return mem_must_alloc(sizeof(struct net_secret));
}

struct net_secret *net_secret_random(void)
{
	struct net_secret *s = secret_new();

	if (getentropy(s->bytes, sizeof(s->bytes)))
		logger_die("cannot make a key: getentropy: %s", strerror(errno));
	return s;
}

struct net_secret *net_secret_of(const uint8_t bytes[NET_KEY_SIZE])
{
	struct net_secret *s = secret_new();

	memcpy(s->bytes, bytes, sizeof(s->bytes));
	return s;
}

void net_secret_free(struct net_secret *s)
{
	if (s)
		explicit_bzero(s, sizeof(*s));
	mem_free(s);
}

/* No cleanup at exit: other threads may still use their connections then. */
static void start_openssl(void)
{
	crypto_must(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL));
}

uint64_t net_secret_hash(const struct net_secret *s, struct slice text)
{
	uint8_t hash[EVP_MAX_MD_SIZE];

	start_openssl();
	crypto_must(HMAC(EVP_sha256(), s->bytes, sizeof(s->bytes), text.p, text.len, hash, NULL));
	return be64_get(hash);
}

EVP_PKEY *secret_pair(const struct net_secret *s)
{
	EVP_PKEY *pair;

	start_openssl();
	pair = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, s->bytes, sizeof(s->bytes));
	crypto_must(pair != NULL);
	return pair;
}

struct net_public net_secret_public(const struct net_secret *s)
{
	EVP_PKEY *pair = secret_pair(s);
	struct net_public k;
	size_t size = sizeof(k.bytes);

	crypto_must(EVP_PKEY_get_raw_public_key(pair, k.bytes, &size));
	EVP_PKEY_free(pair);
	return k;
}
