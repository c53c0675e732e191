/* All that net/ reads before it knows the other end. Byte 0 says where the rest goes (enum way), byte 1
 * gives the size of the pieces. No input may prove a key or a signer that it does not hold. */
#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509.h>
#include <unistd.h>

#include "net/crypto.h"
#include "net/hub.h"
#include "net/net.h"
#include "net/shortcut.h"
#include "net/tls.h"
#include "tests/fuzz/fuzz.h"

enum way { FIRST_BYTES, AFTER_HANDSHAKE, IN_RECORDS, TO_A_CLIENT, AS_CERTIFICATE, WAYS };

static struct loop *loop;
static struct net_guard guard;
static struct net_public own_key;
static struct address address;

static struct caller {
	enum way way;
	int fd;
	struct tls *tls;
	bool is_shaking;
	struct fuzz_in in;
	size_t piece, delivered;
} caller;

static void on_open(void *ctx, struct net_conn *c)
{
	(void)ctx;
	CHECK(net_conn_who(c)->proof == (caller.tls ? NET_PROOF_TLS : NET_PROOF_UNIX));
}

static void on_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	(void)ctx;
	caller.delivered += f->body.len;
	CHECK(caller.way != AFTER_HANDSHAKE && caller.delivered <= NET_STRANGER_BYTES);
	(void)net_send(c, f->type, NET_FLAG_REPLY, f->id, &f->body, 1);
}

static int send_bytes(void *ctx, struct slice bytes)
{
	(void)ctx;
	(void)send(caller.fd, bytes.p, bytes.len, MSG_NOSIGNAL); /* the listener may have hung up */
	return 0;
}

static void speak(struct loop_turn *t)
{
	uint8_t bytes[4096];
	ssize_t n = read(caller.fd, bytes, sizeof(bytes));
	struct slice heard = slice_of(bytes, n > 0 ? n : 0);
	struct net_who who;

	(void)t;
	if (n == 0 || (n < 0 && errno != EAGAIN))
		loop_stop(loop);
	else if (caller.is_shaking)
		caller.is_shaking = tls_shake(caller.tls, &heard, &who) != 0;
	else if (caller.in.left.len == 0)
		shutdown(caller.fd, SHUT_WR);
	else if (caller.way == IN_RECORDS)
		CHECK(tls_write(caller.tls, fuzz_bytes(&caller.in, caller.piece)) == 0);
	else
		send_bytes(NULL, fuzz_bytes(&caller.in, caller.piece));
	loop__kick(loop);
}

static void start(void)
{
	const struct net_handler h = {.on_open = on_open, .on_frame = on_frame, .guard = &guard};
	struct net_secret *key = net_secret_of((uint8_t[NET_KEY_SIZE]){1});
	static struct loop_turn turn = {.run = speak};
	static struct net_listener *listener;

	own_key = net_secret_public(key);
	guard.badge = net_badge_new(key, key);
	net_secret_free(key);
	CHECK(loop_new(&loop, NULL) == 0 && net_listen(loop, "127.0.0.1:0", &h, &listener, NULL) == 0);
	CHECK(address_parse(net_listener_address(listener), &address, NULL) == 0);
	net_listener_add_shortcut(listener);
	loop_on_turn(loop, &turn);
}

static void call_listener(void)
{
	struct lobby *lobby = &hub_of(loop)->lobby;

	lobby->paid_ns = 0; /* or it would slow the fuzzer like any flood */
	caller.fd = shortcut_connect(&address, SHORTCUT_ALL);
	caller.is_shaking = caller.tls != NULL;
	CHECK(caller.fd >= 0);
	loop_run(loop);
	close(caller.fd);
	CHECK(lobby->count == 0 && TAILQ_EMPTY(&lobby->line));
}

static void answer_client(void)
{
	int err = ERR_WOULD_BLOCK;
	struct net_who who;

	while (err == ERR_WOULD_BLOCK && caller.in.left.len) {
		struct slice piece = fuzz_bytes(&caller.in, caller.piece);

		err = tls_shake(caller.tls, &piece, &who);
		CHECK(err == ERR_UNTRUSTED || (err == ERR_WOULD_BLOCK && piece.len == 0));
	}
}

static void read_certificate(struct slice der)
{
	X509 *x = d2i_X509(NULL, &der.p, (long)der.len);
	struct net_who who = {0};

	if (badge_read(x, &who) && net_public_same(&who.signer, &own_key))
		CHECK(net_public_same(&who.key, &own_key));
	X509_free(x);
	ERR_clear_error();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (!loop)
		start();
	caller = (struct caller){.in = fuzz_in_of(data, size), .fd = -1};
	caller.way = fuzz_u8(&caller.in) % WAYS;
	caller.piece = 1 + 4 * (size_t)fuzz_u8(&caller.in) + size / 256;
	if (caller.way != FIRST_BYTES && caller.way != AS_CERTIFICATE)
		caller.tls = tls_new(guard.badge, false, send_bytes, NULL);
	if (caller.way == AS_CERTIFICATE)
		read_certificate(caller.in.left);
	else if (caller.way == TO_A_CLIENT)
		answer_client();
	else
		call_listener();
	if (caller.tls)
		tls_free(caller.tls);
	return 0;
}
