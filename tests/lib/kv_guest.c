#include "tests/lib/kv_guest.h"

#include <stdio.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "net/address.h"
#include "tests/lib/check.h"

/* ---- guests ---- */

static void open_with(struct guest *g, struct kvf *f, const struct net_secret *key,
		      const struct net_secret *signer)
{
	*g = (struct guest){
		.f = f, .key = net_secret_public(key), .guard.badge = net_badge_new(key, signer)};
}

void guest_open(struct guest *g, struct kvf *f, const struct net_secret *signer)
{
	struct net_secret *key = net_secret_random();

	open_with(g, f, key, signer);
	net_secret_free(key);
}

static FILE *open_beside(struct kvf *f, uint32_t id, const char *suffix)
{
	char path[160];
	FILE *file;

	snprintf(path, sizeof(path), "%s%s", f->nodes[id].dir, suffix);
	file = fopen(path, "re");
	CHECK(file != NULL);
	return file;
}

void guest_open_node(struct guest *g, struct kvf *f, uint32_t id)
{
	FILE *file = open_beside(f, id, "/key");
	char text[KV_KEYFILE_SIZE];
	struct kv_keyfile k;
	size_t len = fread(text, 1, sizeof(text), file);

	fclose(file);
	CHECK(kv_keyfile_parse(slice_of(text, len), &k) == 0);
	open_with(g, f, k.key, k.cluster_secret);
	kv_keyfile_release(&k);
}

void guest_close(struct guest *g)
{
	kv_transport_net_free(g->transport);
	net_badge_free((struct net_badge *)g->guard.badge);
}

struct kv_steer_route guest_route(struct guest *g, uint32_t id)
{
	struct kv_steer_route route = kvf_route(g->f);

	kv_transport_net_free(g->transport);
	CHECK(kv_transport_net_new(g->f->loop, &g->transport) == 0);
	kv_transport_net_guard(g->transport, &g->guard);
	route.transport = g->transport;
	route.endpoints = g->f->nodes[id].address;
	return route;
}

int guest_role(struct guest *g, uint32_t id)
{
	struct kv_steer_route route = guest_route(g, id);
	struct kv_who who;
	int err = kv_who_call(&route, route.endpoints, &who, NULL);

	return err ? err : (int)who.role;
}

/* ---- an admin's steps ---- */

struct kv_steer_route kvf_route(struct kvf *f)
{
	return (struct kv_steer_route){f->transport, loop_env(f->loop), f->nodes[1].address,
				       env_mono_ns(loop_env(f->loop)) + KVF_DEADLINE_NS};
}

int kvf_steer(struct kvf *f, const struct kv_steer *q)
{
	struct kv_steer_route route = kvf_route(f);
	struct buf papers = BUF_INIT;
	int err = kv_steer_call(&route, q, &papers, &f->error);

	buf_release(&papers);
	return err;
}

static bool all_have_stored(struct kvf *f, void *version)
{
	struct kv_steer_route route = kvf_route(f);
	struct kv_who who;

	for (uint32_t id = 1; id <= f->count; id++)
		if (f->nodes[id].pid && (kv_who_call(&route, f->nodes[id].address, &who, NULL) != 0 ||
					 who.roster_saved < *(uint64_t *)version))
			return false;
	return true;
}

int kvf_access(struct kvf *f, enum kv_access_op op, struct kv_pass *pass)
{
	const struct kv_access_request q = {
		op, {.cluster = net_secret_public(f->cluster), .passes = pass, .pass_count = 1}, 0};
	struct kv_steer_route route = kvf_route(f);
	struct kv_roster r;
	int err = kv_access_call(&route, &q, &r, &f->error);

	if (err)
		return err;
	pass->number = kv_access_by_name(&r.access, pass->name)->number;
	err = kvf_wait(f, all_have_stored, &r.version) ? 0 : ERR_TIMEOUT;
	kv_roster_release(&r);
	return err;
}

int kvf_shut(struct kvf *f)
{
	return kvf_access(f, KV_ACCESS_CLOSE,
			  &(struct kv_pass){.role = KV_ROLE_ADMIN, .key = {{1}}, .name = "first"});
}

int kvf_create(struct kvf *f, uint32_t replicas)
{
	int err = kvf_init(f, 1, replicas);

	if (!err)
		err = kvf_steer(f, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL});
	return err || f->stays_open ? err : kvf_shut(f);
}

void kvf_offer(struct kvf *f, struct kv_pass *pass, struct kv_token *out)
{
	*out = (struct kv_token){net_secret_public(f->cluster), net_secret_random(), "127.0.0.1:1"};
	pass->token = net_secret_public(out->secret);
	CHECK_OK(kvf_access(f, KV_ACCESS_GRANT, pass));
}

/* ---- looking in ---- */

uint64_t kvf_refused(struct kvf *f, uint32_t id, enum kv_refusal why)
{
	struct kv_node_status s = {0};
	struct buf reply = BUF_INIT;

	CHECK_OK(kvf_call(f, id, KV_STATUS, slice_str(KV_STATUS_ACCESS), KVF_DEADLINE_NS, &reply, NULL));
	CHECK_OK(kv_node_status_decode(buf_slice(&reply), &s));
	kv_node_status_release(&s);
	buf_release(&reply);
	return s.refused[why];
}

unsigned kvf_logged(struct kvf *f, uint32_t id, const char *text)
{
	FILE *file = open_beside(f, id, ".log");
	unsigned count = 0;
	char line[1024];

	while (fgets(line, sizeof(line), file))
		count += strstr(line, text) != NULL;
	fclose(file);
	return count;
}

struct line {
	uint32_t id;
	const char *text;
};

static bool has_logged(struct kvf *f, void *ctx)
{
	const struct line *l = ctx;

	return kvf_logged(f, l->id, l->text) > 0;
}

bool kvf_wait_logged(struct kvf *f, uint32_t id, const char *text)
{
	return kvf_wait(f, has_logged, &(struct line){id, text});
}

/* ---- plaintext ---- */

int kvf_socket(struct kvf *f, uint32_t id, bool tcp, uid_t uid)
{
	const struct timeval patience = {.tv_sec = KVF_DEADLINE_NS / NS_PER_S};
	struct address to = {.sock.un.sun_family = AF_UNIX};
	socklen_t len = sizeof(to.sock);
	uid_t self = geteuid();
	int fd;

	if (tcp)
		CHECK(address_parse(f->nodes[id].address, &to, NULL) == 0);
	else
		len = offsetof(struct sockaddr_un, sun_path) + 1 +
		      snprintf(to.sock.un.sun_path + 1, 100, "paxfs/%s/all", f->nodes[id].address);
	CHECK(seteuid(uid) == 0);
	fd = socket(to.sock.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	CHECK(fd >= 0 && connect(fd, &to.sock.any, len) == 0);
	CHECK(seteuid(self) == 0);
	CHECK(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience)) == 0);
	return fd;
}

int kvf_socket_call(int fd, uint8_t type, struct slice body, struct buf *envelope)
{
	struct buf b = BUF_INIT;
	struct net_frame f = {0};
	char chunk[4096];
	ssize_t n;
	int err;

	net_frame_encode(&b, type, 0, 1, body);
	n = send(fd, b.data, b.len, MSG_NOSIGNAL);
	buf_reset(&b);
	while (n > 0 && net_frame_parse(buf_slice(&b), &f) == 0 &&
	       (n = recv(fd, chunk, sizeof(chunk), 0)) > 0)
		buf_add(&b, chunk, (size_t)n);
	err = n > 0 ? buf_set(envelope, f.body) : ERR_CLOSED;
	buf_release(&b);
	return err;
}
