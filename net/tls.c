#include "net/tls.h"

#include <pthread.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/fiber.h"
#include "base/mem.h"
#include "net/crypto.h"

#define RECORDS_PER_KEY (1u << 16) /* far below the limit of AES-GCM (RFC 8446, 5.5), and cheap */

struct tls {
	SSL *ssl;
	tls_send_fn *send;
	void *ctx;
	struct slice in; /* during a call */
	bool starved;	 /* OpenSSL asked for more than that */
	size_t records;	 /* sent with the present key */
};

static BIO_METHOD *bio_method;

static int bio_read(BIO *bio, char *out, size_t size, size_t *done)
{
	struct tls *t = openssl.BIO_get_data(bio);

	*done = size < t->in.len ? size : t->in.len;
	if (*done == 0) {
		t->starved = true;
		openssl.BIO_set_retry_read(bio);
		return 0;
	}
	memcpy(out, t->in.p, *done);
	t->in = slice_of(t->in.p + *done, t->in.len - *done);
	return 1;
}

static int bio_write(BIO *bio, const char *bytes, size_t size, size_t *done)
{
	struct tls *t = openssl.BIO_get_data(bio);

	openssl.BIO_clear_retry_flags(bio);
	*done = t->send(t->ctx, slice_of(bytes, size)) ? 0 : size;
	return *done == size;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
	(void)bio;
	(void)number;
	(void)pointer;
	return command == BIO_CTRL_FLUSH;
}

static void make_bio_method(void)
{
	crypto_start();
	bio_method =
		openssl.BIO_meth_new(openssl.BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "paxfs");
	crypto_must(bio_method && openssl.BIO_meth_set_read_ex(bio_method, bio_read) &&
		    openssl.BIO_meth_set_write_ex(bio_method, bio_write) &&
		    openssl.BIO_meth_set_ctrl(bio_method, bio_control));
}

struct tls *tls_new(const struct net_badge *b, bool is_server, tls_send_fn *send, void *ctx)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	struct tls *t = mem_must_alloc(sizeof(*t));
	BIO *bio;

	pthread_once(&once, make_bio_method);
	*t = (struct tls){.ssl = openssl.SSL_new(badge_context(b)), .send = send, .ctx = ctx};
	bio = openssl.BIO_new(bio_method);
	crypto_must(t->ssl && bio);
	openssl.BIO_set_data(bio, t);
	openssl.SSL_set_bio(t->ssl, bio, bio);
	if (is_server)
		openssl.SSL_set_accept_state(t->ssl);
	else
		openssl.SSL_set_connect_state(t->ssl);
	return t;
}

void tls_free(struct tls *t)
{
	openssl.SSL_free(t->ssl);
	mem_free(t);
}

static void lend_input(struct tls *t, struct slice in)
{
	t->in = in;
	t->starved = false;
}

static struct slice take_input_back(struct tls *t)
{
	struct slice rest = t->in;

	t->in.len = 0;
	return rest;
}

/* The handshake proves only the key of the first certificate. A server's list leaves that out. */
static void read_second_certificate(const SSL *ssl, struct net_who *who)
{
	X509 *certificate = openssl.OPENSSL_sk_value(
		(OPENSSL_STACK *)openssl.SSL_get_peer_cert_chain(ssl), !openssl.SSL_is_server(ssl));
	struct net_who second = {0};

	if (badge_read(certificate, &second) && net_public_same(&second.key, &who->key))
		who->next_signer = second.signer;
}

int tls_shake(struct tls *t, struct slice *in, struct net_who *who)
{
	struct net_who shown = {.proof = NET_PROOF_TLS};
	int err = ERR_UNTRUSTED;

	CHECK(fiber_self() == NULL);
	lend_input(t, *in);
	if (openssl.SSL_do_handshake(t->ssl) != 1) {
		err = t->starved ? ERR_WOULD_BLOCK : ERR_UNTRUSTED;
	} else if (badge_read(openssl.SSL_get0_peer_certificate(t->ssl), &shown)) {
		read_second_certificate(t->ssl, &shown);
		*who = shown;
		openssl.SSL_clear_mode(t->ssl, SSL_MODE_RELEASE_BUFFERS); /* it costs 1 us a record */
		err = 0;
	}
	*in = take_input_back(t);
	openssl.ERR_clear_error();
	return err;
}

long tls_read(struct tls *t, struct slice *in, uint8_t *out, size_t size)
{
	size_t done = 0;
	bool ok;

	lend_input(t, *in);
	ok = openssl.SSL_read_ex(t->ssl, out, size, &done);
	*in = take_input_back(t);
	if (ok || t->starved)
		return ok ? (long)done : 0;
	openssl.ERR_clear_error();
	return openssl.SSL_get_shutdown(t->ssl) & SSL_RECEIVED_SHUTDOWN ? ERR_CLOSED : ERR_PROTO;
}

bool tls_has_more(const struct tls *t)
{
	return openssl.SSL_pending(t->ssl) > 0;
}

int tls_write(struct tls *t, struct slice plain)
{
	size_t done;

	if (t->records >= RECORDS_PER_KEY &&
	    openssl.SSL_key_update(t->ssl, SSL_KEY_UPDATE_NOT_REQUESTED))
		t->records = 0;
	t->records += plain.len / TLS_RECORD_SIZE_MAX + 1;
	if (openssl.SSL_write_ex(t->ssl, plain.p, plain.len, &done))
		return 0;
	openssl.ERR_clear_error();
	return ERR_NOMEM;
}

/* OpenSSL before 3.0.14 does not notice a half-read record itself (CVE-2024-4741).
 * OpenSSL 3.5 crashes when it wipes a read buffer that is free already, so allocate first. */
void tls_rest(struct tls *t)
{
	if (!t->starved && !tls_has_more(t) && openssl.SSL_alloc_buffers(t->ssl))
		(void)openssl.SSL_free_buffers(t->ssl);
}
