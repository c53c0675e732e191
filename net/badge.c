/* A badge has an X.509 certificate for each signer, whose public key is the issuer's name. */
#include <pthread.h>
#include <string.h>

#include "base/mem.h"
#include "net/crypto.h"

#define NO_SIGNER	      "paxfs" /* the subject of all, and the issuer of one that signs itself */
#define CERTIFICATES_SIZE_MAX 1024    /* bytes; ours has about 250 */
#define CIPHERS		      "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256"

struct net_badge {
	struct net_secret *key, *signer, *next_signer;
	pthread_mutex_t lock;
	SSL_CTX *context; /* made for the first handshake: that takes milliseconds */
};

struct net_badge *net_badge_new(const struct net_secret *key, const struct net_secret *signer)
{
	struct net_badge *b = mem_must_alloc(sizeof(*b));

	b->key = net_secret_of(key->bytes);
	b->signer = signer ? net_secret_of(signer->bytes) : NULL;
	pthread_mutex_init(&b->lock, NULL);
	return b;
}

void net_badge_add_signer(struct net_badge *b, const struct net_secret *next_signer)
{
	if (next_signer)
		b->next_signer = net_secret_of(next_signer->bytes);
}

void net_badge_free(struct net_badge *b)
{
	if (!b)
		return;
	if (b->context) /* else OpenSSL may not be loaded */
		openssl.SSL_CTX_free(b->context);
	pthread_mutex_destroy(&b->lock);
	net_secret_free(b->key);
	net_secret_free(b->signer);
	net_secret_free(b->next_signer);
	mem_free(b);
}

static bool public_of(const EVP_PKEY *key, struct net_public *out)
{
	size_t size = sizeof(out->bytes);

	return key && openssl.EVP_PKEY_get_id(key) == EVP_PKEY_ED25519 &&
	       openssl.EVP_PKEY_get_raw_public_key(key, out->bytes, &size) && net_public_is_set(out);
}

static bool set_name(X509_NAME *name, const char *text)
{
	return openssl.X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_ASC,
						  (const uint8_t *)text, -1, -1, 0);
}

static X509 *certificate_new(EVP_PKEY *key, EVP_PKEY *signer)
{
	char issuer[NET_KEY_TEXT_SIZE] = NO_SIGNER;
	struct net_public signer_key;
	X509 *x = openssl.X509_new();

	if (public_of(signer, &signer_key))
		net_public_format(&signer_key, issuer);
	crypto_must(
		x && openssl.ASN1_INTEGER_set(openssl.X509_get_serialNumber(x), 1) &&
		openssl.ASN1_TIME_set_string(openssl.X509_getm_notBefore(x), "700101000000Z") &&
		openssl.ASN1_TIME_set_string(openssl.X509_getm_notAfter(x), "99991231235959Z") &&
		set_name(openssl.X509_get_subject_name(x), NO_SIGNER) &&
		set_name(openssl.X509_get_issuer_name(x), issuer) &&
		openssl.X509_set_pubkey(x, key) &&
		openssl.X509_sign(x, signer ? signer : key, NULL) > 0);
	return x;
}

/* Replaces the checks of authorities and dates. OpenSSL still checks that the other end holds the key
 * of its certificate; badge_read() and the guard's user do the rest. */
static int take_any_certificate(X509_STORE_CTX *store, void *arg)
{
	(void)store;
	(void)arg;
	return 1;
}

static SSL_CTX *context_new(const struct net_badge *b)
{
	EVP_PKEY *key = secret_pair(b->key);
	EVP_PKEY *signer = b->signer ? secret_pair(b->signer) : NULL;
	X509 *certificate = certificate_new(key, signer);
	SSL_CTX *c = openssl.SSL_CTX_new(openssl.TLS_method());

	crypto_must(c && openssl.SSL_CTX_set_min_proto_version(c, TLS1_3_VERSION));
	crypto_must(openssl.SSL_CTX_set_ciphersuites(c, CIPHERS) &&
		    openssl.SSL_CTX_set1_groups_list(c, "X25519") &&
		    openssl.SSL_CTX_set1_sigalgs_list(c, "ed25519"));
	crypto_must(openssl.SSL_CTX_set_num_tickets(c, 0) &&
		    openssl.SSL_CTX_set_recv_max_early_data(c, 0));
	crypto_must(openssl.SSL_CTX_use_certificate(c, certificate) &&
		    openssl.SSL_CTX_use_PrivateKey(c, key));
	if (b->next_signer) {
		EVP_PKEY *next = secret_pair(b->next_signer);

		crypto_must(openssl.SSL_CTX_add0_chain_cert(c, certificate_new(key, next)));
		openssl.EVP_PKEY_free(next);
	}
	openssl.SSL_CTX_set_session_cache_mode(c, SSL_SESS_CACHE_OFF);
	openssl.SSL_CTX_set_options(c, SSL_OP_NO_TICKET | SSL_OP_CLEANSE_PLAINTEXT);
	openssl.SSL_CTX_clear_options(c, SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
	openssl.SSL_CTX_set_mode(c, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
	openssl.SSL_CTX_set_max_cert_list(c, CERTIFICATES_SIZE_MAX);
	openssl.SSL_CTX_set_verify(c, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
	openssl.SSL_CTX_set_cert_verify_callback(c, take_any_certificate, NULL);
	openssl.X509_free(certificate);
	openssl.EVP_PKEY_free(signer);
	openssl.EVP_PKEY_free(key);
	return c;
}

SSL_CTX *badge_context(const struct net_badge *b)
{
	struct net_badge *cache = (struct net_badge *)b;

	pthread_mutex_lock(&cache->lock);
	if (!cache->context)
		cache->context = context_new(b);
	pthread_mutex_unlock(&cache->lock);
	return b->context;
}

static bool has_signed(const struct net_public *signer, X509 *certificate)
{
	EVP_PKEY *key = openssl.EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, signer->bytes,
							    NET_KEY_SIZE);
	bool valid = key && openssl.X509_verify(certificate, key) == 1;

	openssl.EVP_PKEY_free(key);
	return valid;
}

bool badge_read(X509 *certificate, struct net_who *who)
{
	char issuer[NET_KEY_TEXT_SIZE + 1] = "";
	struct net_public signer;

	if (!certificate || !public_of(openssl.X509_get0_pubkey(certificate), &who->key))
		return false;
	(void)openssl.X509_NAME_get_text_by_NID(openssl.X509_get_issuer_name(certificate),
						NID_commonName, issuer, sizeof(issuer));
	if (net_public_parse(issuer, &signer) && has_signed(&signer, certificate))
		who->signer = signer;
	return true;
}
