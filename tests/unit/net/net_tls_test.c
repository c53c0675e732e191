/* TLS between guards, and with a caller whose OpenSSL the test drives by hand. */
#include <fcntl.h>
#include <openssl/ssl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/err.h"
#include "net/crypto.h"
#include "net/frame.h"
#include "net/hub.h"
#include "net/shortcut.h"
#include "net/tls.h"
#include "tests/lib/check.h"
#include "tests/lib/guard_fixture.h"

static const struct net_who *caller(void)
{
	CHECK_NOT_NULL(fix.server_conn);
	return net_conn_who(fix.server_conn);
}

/* RFC 8032, test 1; its text is in RFC 8037, A.2. */
static void derive_known_key(void *text)
{
	struct net_secret *s = net_secret_of(
		(const uint8_t *)"\x9d\x61\xb1\x9d\xef\xfd\x5a\x60\xba\x84\x4a\xf4\x92\xec\x2c\xc4"
				 "\x44\x49\xc5\x69\x7b\x32\x69\x19\x70\x3b\xac\x03\x1c\xae\x7f\x60");
	struct net_public k = net_secret_public(s);

	net_public_format(&k, text);
	net_secret_free(s);
}

/* The first test, because OpenSSL starts once. This configuration would leave it no algorithm. */
static void openssl_starts_on_a_fiber_without_its_configuration(void)
{
	char path[] = "/tmp/paxfs-openssl-XXXXXX", text[NET_KEY_TEXT_SIZE];
	int fd = mkstemp(path);

	dprintf(fd, "openssl_conf=a\n[a]\nproviders=b\n[b]\nnull=c\n[c]\nactivate=1\n");
	close(fd);
	setenv("OPENSSL_CONF", path, 1);
	net_fix_setup();
	net_fix_start(derive_known_key, text);
	net_fix_run_fibers();
	net_fix_teardown();
	guard_fix_setup_tls();
	CHECK_OK(guard_fix_echo(1));
	guard_fix_teardown();
	unlink(path);
	CHECK_STR_EQ(text, "ed25519:11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
	CHECK_INT_EQ(prctl(PR_GET_DUMPABLE), 0);
}

static void a_key_has_one_text(void)
{
	char text[NET_KEY_TEXT_SIZE];
	struct net_public k = {0};

	CHECK_FALSE(net_public_same(&k, &k));
	net_public_format(&k, text);
	CHECK_FALSE(net_public_parse(text, &k));
	net_public_format(&guarded.user, text);
	CHECK_TRUE(net_public_parse(text, &k) && net_public_same(&k, &guarded.user));
	for (const char *last = "B= "; *last; last++) {
		text[sizeof(text) - 2] = *last;
		CHECK_FALSE(net_public_parse(text, &k));
	}
	CHECK_FALSE(net_public_parse("ed25519:", &k));
}

static void both_ends_learn_key_and_signer(void)
{
	CHECK_OK(guard_fix_echo(10));
	CHECK_INT_EQ(guarded.seen.proof, NET_PROOF_TLS);
	CHECK_TRUE(net_public_same(&guarded.seen.key, &guarded.node));
	CHECK_TRUE(net_public_same(&guarded.seen.signer, &guarded.cluster));
	CHECK_INT_EQ(caller()->proof, NET_PROOF_TLS);
	CHECK_TRUE(net_public_same(&caller()->key, &guarded.user));
	CHECK_FALSE(net_public_is_set(&caller()->signer));
}

static void frames_of_all_sizes_pass_and_outlive_the_badge(void)
{
	CHECK_OK(guard_fix_echo(FRAME_BODY_MAX));
	net_badge_free(guarded.node_badge);
	guarded.server.badge = guarded.node_badge = NULL;
	for (size_t n = 1; n <= 5; n++)
		for (size_t less = FRAME_HEADER_SIZE - 1; less <= FRAME_HEADER_SIZE + 1; less++)
			CHECK_OK(guard_fix_echo(n * TLS_RECORD_SIZE_MAX - less));
}

static void a_wrong_signer_gets_no_frame(void)
{
	guarded.pinned = guarded.user;
	CHECK_ERR(guard_fix_echo(10), ERR_UNTRUSTED);
	guarded.pinned = guarded.cluster;
	net_peer_reconnect(guarded.peer);
	CHECK_OK(guard_fix_echo(10));
	CHECK_INT_EQ(fix.frames, 1);
}

static void a_server_without_tls_is_untrusted(void)
{
	guarded.server.badge = NULL;
	CHECK_ERR(guard_fix_echo(10), ERR_UNTRUSTED);
	CHECK_INT_EQ(fix.frames, 0);
}

static void plaintext_shares_the_port_even_if_it_looks_like_tls(void)
{
	const uint32_t lookalike = 0x030196;
	uint8_t head[4];

	for (unsigned minor = 0; minor <= 4; minor++)
		for (unsigned high = 0; high <= TLS_RECORD_SIZE_MAX >> 8; high++)
			CHECK_TRUE(frame_is_tls((uint8_t[]){0x16, 3, minor, high}));
	frame_length_put(head, lookalike);
	CHECK_MEM_EQ(head, "\x16\x03\x01", 3);
	guarded.client.badge = NULL;
	CHECK_OK(guard_fix_echo(lookalike - FRAME_FIXED_SIZE));
	CHECK_INT_EQ(caller()->proof, NET_PROOF_LOOPBACK);
	guarded.client.badge = guarded.user_badge;
	net_peer_reconnect(guarded.peer);
	CHECK_OK(guard_fix_echo(1));
	CHECK_INT_EQ(caller()->proof, NET_PROOF_TLS);
}

static void a_silent_shortcut_does_not_hide_the_port(void)
{
	struct address a;
	int squatter;

	CHECK_OK(address_parse(fix.address, &a, NULL));
	squatter = shortcut_listen(&a, SHORTCUT_ALL);
	CHECK_TRUE(squatter >= 0);
	CHECK_OK(guard_fix_echo(1));
	close(squatter);
}

static void one_record_holds_a_turn_and_leaves_before_the_close(void)
{
	struct net_stats before, after;

	CHECK_OK(guard_fix_echo(1));
	net_stats_get(&before);
	for (unsigned i = 0; i < 10; i++)
		CHECK_OK(net_peer_send(guarded.peer, FIX_SILENT, NULL, 0));
	net_peer_free(guarded.peer);
	guarded.peer = NULL;
	guard_fix_await(&fix.closed, 1);
	net_stats_get(&after);
	CHECK_INT_EQ(fix.frames, 11);
	CHECK_INT_EQ(after.bytes_in - before.bytes_in, 10 * FRAME_HEADER_SIZE + TLS_RECORD_OVERHEAD);
}

static bool pool_holds_an_echo(void)
{
	struct hub *h = hub_of(fix.loop);
	bool found = false;

	for (unsigned i = 0; i < h->small_count; i++) {
		found |= memmem(h->small[i].data, HUB_BUF_SIZE, "abcdefghijkl", 12) != NULL;
		memset(h->small[i].data, 0, HUB_BUF_SIZE);
	}
	return found;
}

static void secrets_leave_no_copy_in_the_pool(void)
{
	CHECK_OK(guard_fix_echo(100));
	CHECK_TRUE(pool_holds_an_echo());
	net_conn_carries_secrets(fix.server_conn);
	net_conn_carries_secrets(net_peer_conn(guarded.peer));
	CHECK_OK(guard_fix_echo(100));
	CHECK_FALSE(pool_holds_an_echo());
}

static int gather(void *wire, struct slice bytes)
{
	buf_add_slice(wire, bytes);
	return 0;
}

static void rest_after(struct tls *end[2], struct slice *record, size_t bytes)
{
	struct slice head = slice_of(record->p, bytes);
	uint8_t byte;

	tls_rest(end[0]);
	tls_rest(end[1]);
	CHECK_INT_EQ(tls_read(end[1], &head, &byte, 1), 0);
	tls_rest(end[1]);
	*record = slice_of(record->p + bytes, record->len - bytes);
}

static void traffic_keys_and_buffers_change_on_the_way(void)
{
	struct buf wire[2] = {BUF_INIT, BUF_INIT};
	struct tls *end[2] = {tls_new(guarded.user_badge, false, gather, &wire[1]),
			      tls_new(guarded.node_badge, true, gather, &wire[0])};
	unsigned updates = 0;
	struct net_who who;
	struct slice in;
	uint8_t byte;

	for (unsigned i = 0; i < 4; i++) {
		in = buf_slice(&wire[i % 2]);
		CHECK_ERR(tls_shake(end[i % 2], &in, &who), i < 2 ? ERR_WOULD_BLOCK : 0);
		buf_reset(&wire[i % 2]);
	}
	CHECK_INT_EQ(wire[0].len, 0); /* no ticket */
	for (unsigned i = 0; i < 70000; i++) {
		buf_reset(&wire[1]);
		CHECK_OK(tls_write(end[0], slice_of("x", 1)));
		in = buf_slice(&wire[1]);
		updates += in.len > 1 + TLS_RECORD_OVERHEAD;
		if (i <= TLS_RECORD_OVERHEAD)
			rest_after(end, &in, i);
		CHECK_INT_EQ(tls_read(end[1], &in, &byte, 1), 1);
	}
	CHECK_INT_EQ(updates, 1);
	for (unsigned i = 0; i < 2; i++) {
		tls_free(end[i]);
		buf_release(&wire[i]);
	}
}

/* ---- by hand ---- */

static struct {
	SSL *ssl; /* reads the socket, and writes to memory */
	int fd;
	struct buf sent;
} hand;

static void hand_setup(void)
{
	guard_fix_setup_tls();
	hand.ssl = SSL_new(badge_context(guarded.user_badge));
	hand.fd = net_fix_raw();
	CHECK_OK(fcntl(hand.fd, F_SETFL, O_NONBLOCK));
	SSL_set_bio(hand.ssl, BIO_new_socket(hand.fd, BIO_CLOSE), BIO_new(BIO_s_mem()));
}

static void hand_teardown(void)
{
	SSL_free(hand.ssl);
	buf_release(&hand.sent);
	guard_fix_teardown();
}

static void hand_flush(void)
{
	char bytes[4096];
	int n;

	while ((n = BIO_read(SSL_get_wbio(hand.ssl), bytes, sizeof(bytes))) > 0) {
		buf_add(&hand.sent, bytes, n);
		(void)send(hand.fd, bytes, n, MSG_NOSIGNAL);
	}
	loop_stay_awake(fix.loop, NS_PER_S);
}

static bool is_judged(void *ctx)
{
	(void)ctx;
	(void)SSL_connect(hand.ssl);
	hand_flush();
	return fix.opened || guarded.refusals[NET_REFUSED_HANDSHAKE];
}

static bool hand_gets_in(void)
{
	net_fix_run_until(is_judged, NULL);
	return fix.opened;
}

static X509 *node_certificate(void)
{
	return SSL_CTX_get0_certificate(badge_context(guarded.node_badge));
}

static void sign_own_certificate(void)
{
	CHECK_TRUE(X509_sign(SSL_get_certificate(hand.ssl), SSL_get_privatekey(hand.ssl), NULL) > 0);
}

static void a_forged_chain_names_no_signer(void)
{
	X509_set_issuer_name(SSL_get_certificate(hand.ssl), X509_get_issuer_name(node_certificate()));
	sign_own_certificate();
	CHECK_TRUE(SSL_add1_chain_cert(hand.ssl, node_certificate()));
	CHECK_TRUE(hand_gets_in());
	CHECK_TRUE(net_public_same(&caller()->key, &guarded.user));
	CHECK_FALSE(net_public_is_set(&caller()->signer));
	CHECK_FALSE(net_public_is_set(&caller()->next_signer));
}

static void the_key_of_another_is_refused(void)
{
	CHECK_TRUE(X509_set_pubkey(SSL_get_certificate(hand.ssl), X509_get0_pubkey(node_certificate())));
	sign_own_certificate();
	CHECK_FALSE(hand_gets_in());
}

static void no_certificate_is_refused(void)
{
	SSL_certs_clear(hand.ssl);
	CHECK_FALSE(hand_gets_in());
}

static void version_1_2_is_refused(void)
{
	SSL_set_min_proto_version(hand.ssl, TLS1_2_VERSION);
	SSL_set_max_proto_version(hand.ssl, TLS1_2_VERSION);
	CHECK_FALSE(hand_gets_in());
}

static void dates_that_no_clock_meets_are_ignored(void)
{
	X509 *x = SSL_get_certificate(hand.ssl);

	CHECK_TRUE(ASN1_TIME_set_string(X509_getm_notBefore(x), "29990101000000Z"));
	CHECK_TRUE(ASN1_TIME_set_string(X509_getm_notAfter(x), "800101000000Z"));
	sign_own_certificate();
	CHECK_TRUE(hand_gets_in());
	CHECK_STR_EQ(SSL_get_cipher_name(hand.ssl), "TLS_AES_128_GCM_SHA256");
}

static void replayed_bytes_bring_no_frame(void)
{
	const size_t size = FRAME_HEADER_SIZE + TLS_RECORD_OVERHEAD;
	uint8_t frame[FRAME_HEADER_SIZE];
	int again;

	CHECK_TRUE(hand_gets_in());
	frame_put(frame, &(struct net_frame){.type = FIX_SILENT}, NULL, 0, 0);
	CHECK_INT_EQ(SSL_write(hand.ssl, frame, sizeof(frame)), sizeof(frame));
	hand_flush();
	CHECK_INT_EQ(write(hand.fd, hand.sent.data + hand.sent.len - size, size), size);
	guard_fix_await(&fix.closed, 1);
	CHECK_ERR(fix.close_err, ERR_PROTO);
	again = net_fix_raw();
	CHECK_INT_EQ(write(again, hand.sent.data, hand.sent.len), hand.sent.len);
	guard_fix_await(&guarded.refusals[NET_REFUSED_HANDSHAKE], 1);
	close(again);
	CHECK_INT_EQ(fix.frames, 1);
}

static bool sends_padding_until_closed(void *ctx)
{
	const uint8_t **next = ctx;

	if (hand.sent.len <= NET_STRANGER_BYTES)
		CHECK_INT_EQ(SSL_write(hand.ssl, (*next)++, 1), 1);
	hand_flush();
	return fix.closed;
}

static void padding_counts_for_a_stranger(void)
{
	uint8_t frame[FRAME_HEADER_SIZE], *next = frame;

	fix.admits_nobody = true;
	CHECK_TRUE(SSL_set_block_padding(hand.ssl, 8192)); /* OpenSSL 3.5 ignores it later */
	CHECK_TRUE(hand_gets_in());
	frame_put(frame, &(struct net_frame){.type = FIX_SILENT}, NULL, 0, 0);
	net_fix_run_until(sends_padding_until_closed, &next);
	CHECK_INT_EQ(guarded.refusals[NET_REFUSED_SIZE], 1);
}

#define TEST(fn)    CHECK_TEST_WITH(guard_fix_setup_tls, guard_fix_teardown, fn)
#define BY_HAND(fn) CHECK_TEST_WITH(hand_setup, hand_teardown, fn)

static const struct check_test tests[] = {
	CHECK_TEST(openssl_starts_on_a_fiber_without_its_configuration),
	TEST(a_key_has_one_text),
	TEST(both_ends_learn_key_and_signer),
	TEST(frames_of_all_sizes_pass_and_outlive_the_badge),
	TEST(a_wrong_signer_gets_no_frame),
	TEST(a_server_without_tls_is_untrusted),
	TEST(plaintext_shares_the_port_even_if_it_looks_like_tls),
	TEST(a_silent_shortcut_does_not_hide_the_port),
	TEST(one_record_holds_a_turn_and_leaves_before_the_close),
	TEST(secrets_leave_no_copy_in_the_pool),
	TEST(traffic_keys_and_buffers_change_on_the_way),
	BY_HAND(a_forged_chain_names_no_signer),
	BY_HAND(the_key_of_another_is_refused),
	BY_HAND(no_certificate_is_refused),
	BY_HAND(version_1_2_is_refused),
	BY_HAND(dates_that_no_clock_meets_are_ignored),
	BY_HAND(replayed_bytes_bring_no_frame),
	BY_HAND(padding_counts_for_a_stranger),
};
CHECK_MAIN(tests)
