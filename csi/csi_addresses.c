#include "csi/csi_addresses.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/child.h"
#include "base/crc32c.h"
#include "base/file.h"
#include "base/logger.h"
#include "csi/csi_command.h"

#define BOOK_SIZE   16384u
#define CLUSTER_END 34u /* an empty line, the store's id and a space; the version follows */
#define ROUND_S	    5u
#define NODE_ROUNDS 6u	/* between two questions of a node to the store */
#define ECHO_ROUNDS 24u /* kubelet shows a changed ConfigMap within that time */
#define COMMAND_S   60u

struct book { /* a file of tools/cli/address_book.h; "": none */
	char text[BOOK_SIZE];
};

struct books {
	char name[32], own_path[PATH_MAX], shared_path[PATH_MAX];
	struct book shared, published; /* as last seen, and as last sent */
};

static void read_book(const char *path, struct book *b)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t got = fd < 0 ? 0 : read(fd, b->text, BOOK_SIZE - 1);

	b->text[got > CLUSTER_END && b->text[got - 1] == '\n' ? got : 0] = '\0';
	if (fd >= 0)
		close(fd);
}

static void write_book(const char *path, const struct book *b)
{
	int error = file_replace(AT_FDCWD, path, slice_str(b->text), (struct file_replace_options){0});

	if (error)
		log_warn("cannot write %s: %s", path, strerror(error));
}

/* Versions of different stores do not compare. */
static bool is_news(const struct book *b, const struct book *known)
{
	return b->text[0] && (strncmp(b->text, known->text, CLUSTER_END) != 0 ||
			      strtoull(b->text + CLUSTER_END, NULL, 10) >
				      strtoull(known->text + CLUSTER_END, NULL, 10));
}

/* Each shared text counts once, so that a former store's does not come back in every round. */
static void import_shared(struct books *all)
{
	struct book own, shared;

	read_book(all->own_path, &own);
	read_book(all->shared_path, &shared);
	if (is_news(&shared, &own) && (!own.text[0] || strcmp(shared.text, all->shared.text) != 0))
		write_book(all->own_path, &shared);
	all->shared = shared;
}

static void export_own(struct books *all, csi_addresses_publish *publish, void *ctx)
{
	struct book own;
	struct msg m;

	read_book(all->own_path, &own);
	if (!is_news(&own, &all->shared) || !is_news(&own, &all->published))
		return;
	if (publish(ctx, all->name, own.text, &m) == 0)
		all->published = own;
	else
		log_warn("cannot share the servers' addresses: %s", m.text);
}

/* Any command notes the servers. A node asks only if no controller does so for it. */
[[noreturn]] static void refresh(const struct csi_config *c, struct books *all,
				 csi_addresses_publish *publish, void *ctx)
{
	static const char *const ask[] = {"where", "--timeout=30", "/", NULL};

	for (unsigned round = 0;; round++) {
		if (publish || (!all->shared.text[0] && round % NODE_ROUNDS == 0))
			(void)csi_command(c, ask, COMMAND_S, NULL);
		if (round % ECHO_ROUNDS == 0) /* a slower controller may have overwritten it */
			all->published.text[0] = '\0';
		if (publish)
			export_own(all, publish, ctx);
		sleep(ROUND_S);
		import_shared(all);
	}
}

void csi_addresses_keep(const struct csi_config *c, const char *dir, csi_addresses_publish *publish,
			void *ctx)
{
	const char *chosen = getenv("PAXFS_CACHE_DIR"), *store = c->endpoints ? c->endpoints : "";
	struct books all = {0};
	pid_t pid = -1;

	dir = chosen ? chosen : dir;
	if (dir[0] != '/')
		return;
	/* A key file proves which store answers. Without one, other endpoints may mean another store. */
	snprintf(all.name, sizeof(all.name), "servers-%08" PRIx32, crc32c(0, store, strlen(store)));
	snprintf(all.own_path, PATH_MAX, "%s/%s", dir, all.name);
	if (c->shared_addresses)
		snprintf(all.shared_path, PATH_MAX, "%s/%s", c->shared_addresses, all.name);
	if ((mkdir(dir, 0700) == 0 || errno == EEXIST) &&
	    setenv("PAXFS_ADDRESS_FILE", all.own_path, 1) == 0) {
		import_shared(&all);
		pid = child_start(&(struct child){.death_signal = SIGKILL});
	}
	if (pid == 0)
		refresh(c, &all, publish, ctx);
	if (pid < 0)
		log_warn("cannot remember the servers' addresses in %s: %s", dir, strerror(errno));
}
