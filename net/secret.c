#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>

#include "base/bytes.h"
#include "base/logger.h"
#include "base/mem.h"
#include "net/crypto.h"

struct openssl_library openssl;

void crypto_must(bool ok)
{
	char why[256];

	if (ok)
		return;
	openssl.ERR_error_string_n(openssl.ERR_get_error(), why, sizeof(why));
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

static bool find(void *library, const char *name, void *pointer)
{
	void *symbol = dlsym(library, name);

	memcpy(pointer, &symbol, sizeof(symbol));
	return symbol != NULL;
}

/* No cleanup at exit: other threads may still use their connections then. */
static void load(void)
{
	void *library = dlopen("libssl.so." OPENSSL_MSTR(OPENSSL_SHLIB_VERSION), RTLD_LAZY);

#define FIND(name) &&find(library, #name, &openssl.name)
	if (!(library OPENSSL_FUNCTIONS(FIND)))
		logger_die("cannot load OpenSSL: %s", dlerror());
	crypto_must(openssl.OPENSSL_init_crypto(
		OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL));
}

void crypto_start(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, load);
}

uint64_t net_secret_hash(const struct net_secret *s, struct slice text)
{
	uint8_t hash[EVP_MAX_MD_SIZE];

	crypto_start();
	crypto_must(openssl.HMAC(openssl.EVP_sha256(), s->bytes, sizeof(s->bytes), text.p, text.len,
				 hash, NULL));
	return be64_get(hash);
}

EVP_PKEY *secret_pair(const struct net_secret *s)
{
	EVP_PKEY *pair;

	crypto_start();
	pair = openssl.EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, s->bytes,
						    sizeof(s->bytes));
	crypto_must(pair != NULL);
	return pair;
}

struct net_public net_secret_public(const struct net_secret *s)
{
	EVP_PKEY *pair = secret_pair(s);
	struct net_public k;
	size_t size = sizeof(k.bytes);

	crypto_must(openssl.EVP_PKEY_get_raw_public_key(pair, k.bytes, &size));
	openssl.EVP_PKEY_free(pair);
	return k;
}
