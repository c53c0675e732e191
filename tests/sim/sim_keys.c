/* Keys without OpenSSL. Simulated processes get no badge, so they speak plaintext. */
#include <string.h>

#include "base/bytes.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/random.h"
#include "net/tls.h"

/* Not from the run's generator: a key must not shift the faults of a seed. */
struct net_secret *net_secret_random(void)
{
	static uint64_t state;
	uint8_t bytes[NET_KEY_SIZE];

	for (unsigned i = 0; i < NET_KEY_SIZE; i += 8)
		be64_put(bytes + i, splitmix64(&state));
	return net_secret_of(bytes);
}

struct net_secret *net_secret_of(const uint8_t bytes[NET_KEY_SIZE])
{
	return mem_must_dup(bytes, NET_KEY_SIZE);
}

void net_secret_free(struct net_secret *s)
{
	mem_free(s);
}

struct net_public net_secret_public(const struct net_secret *s)
{
	struct net_public k;

	for (unsigned i = 0; i < NET_KEY_SIZE; i++)
		k.bytes[i] = (uint8_t)~s->bytes[i];
	return k;
}

#pragma GCC diagnostic ignored "-Wunused-parameter"
/* NOLINTBEGIN(misc-unused-parameters) */

struct net_badge *net_badge_new(const struct net_secret *key, const struct net_secret *signer)
{
	return NULL;
}

void net_badge_free(struct net_badge *b)
{
}

static _Noreturn void no_tls(void)
{
	logger_die("the simulator has no TLS");
}

struct tls *tls_new(const struct net_badge *b, bool is_server, tls_send_fn *send, void *ctx)
{
	no_tls();
}

void tls_free(struct tls *t)
{
	no_tls();
}

int tls_shake(struct tls *t, struct slice *in, struct net_who *who)
{
	no_tls();
}

long tls_read(struct tls *t, struct slice *in, uint8_t *out, size_t size)
{
	no_tls();
}

bool tls_has_more(const struct tls *t)
{
	no_tls();
}

int tls_write(struct tls *t, struct slice plain)
{
	no_tls();
}

void tls_rest(struct tls *t)
{
	no_tls();
}

/* NOLINTEND(misc-unused-parameters) */
