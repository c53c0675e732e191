/* Keys and TLS without cryptography. Each end names its key and its signer, and is believed. Frames then
 * travel as they are, so that they meet the same faults as in plaintext. */
#include <string.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/random.h"
#include "net/tls.h"
#include "tests/sim/world/sim.h"
#include "tests/sim/world/sim_net.h"

#define HANDSHAKES_PER_S_MAX 1000u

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

struct net_badge { /* as a record of the handshake */
	uint8_t header[TLS_HEADER_SIZE];
	struct net_public key, signer;
	uint8_t crc[4];
};
static_assert(sizeof(struct net_badge) == SIM_HANDSHAKE_SIZE, "sim_stream.c skips it");

static uint32_t crc_of(const struct net_badge *b)
{
	return crc32c(0, b, offsetof(struct net_badge, crc));
}

struct net_badge *net_badge_new(const struct net_secret *key, const struct net_secret *signer)
{
	struct net_badge b = {.header = {0x16, 3, 1, 0, sizeof(b) - TLS_HEADER_SIZE},
			      .key = net_secret_public(key)};

	if (signer)
		b.signer = net_secret_public(signer);
	be32_put(b.crc, crc_of(&b));
	return mem_must_dup(&b, sizeof(b));
}

void net_badge_add_signer(struct net_badge *b, const struct net_secret *next_signer)
{
	(void)b;
	if (next_signer)
		sim_violation("it has a second cluster key, but no workload rotates the key");
}

void net_badge_free(struct net_badge *b)
{
	mem_free(b);
}

struct tls {
	struct net_badge own, other;
	size_t received; /* bytes of `other` */
	unsigned flight;
	bool is_server;
	tls_send_fn *send;
	void *ctx;
};

/* They take no time here, but a real machine would do nothing else. */
static void count_handshake(uint32_t machine)
{
	static uint64_t second[SIM_WORLD_MAX], count[SIM_WORLD_MAX];

	if (second[machine] != sim_now() / NS_PER_S)
		count[machine] = 0;
	second[machine] = sim_now() / NS_PER_S;
	if (++count[machine] > HANDSHAKES_PER_S_MAX)
		sim_violation("it begins more than %u handshakes a second", HANDSHAKES_PER_S_MAX);
}

struct tls *tls_new(const struct net_badge *b, bool is_server, tls_send_fn *send, void *ctx)
{
	struct tls t = {.own = *b, .is_server = is_server, .send = send, .ctx = ctx};

	if (!is_server)
		count_handshake(sim_self()->machine->id);
	return mem_must_dup(&t, sizeof(t));
}

void tls_free(struct tls *t)
{
	mem_free(t);
}

static int receive_badge(struct tls *t, struct slice *in)
{
	t->received += tls_read(t, in, (uint8_t *)&t->other + t->received,
				sizeof(t->other) - t->received);
	if (t->received < sizeof(t->other))
		return ERR_WOULD_BLOCK;
	t->received = 0;
	return be32_get(t->other.crc) == crc_of(&t->other) ? 0 : ERR_UNTRUSTED;
}

/* Three flights, as in TLS 1.3: the client is done before the server. */
int tls_shake(struct tls *t, struct slice *in, struct net_who *who)
{
	for (; t->flight < 3; t->flight++) {
		int err = t->flight % 2 == t->is_server ? tls_write(t, slice_of(&t->own, sizeof(t->own)))
							: receive_badge(t, in);

		if (err)
			return err;
	}
	*who = (struct net_who){.proof = NET_PROOF_TLS, .key = t->other.key, .signer = t->other.signer};
	return 0;
}

long tls_read(struct tls *t, struct slice *in, uint8_t *out, size_t size)
{
	size_t n = in->len < size ? in->len : size;

	(void)t;
	if (n > 0) {
		memcpy(out, in->p, n);
		*in = slice_of(in->p + n, in->len - n);
	}
	return (long)n;
}

bool tls_has_more(const struct tls *t)
{
	(void)t;
	return false;
}

int tls_write(struct tls *t, struct slice plain)
{
	return t->send(t->ctx, plain);
}

void tls_rest(struct tls *t)
{
	(void)t;
}
