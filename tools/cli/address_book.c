#include "tools/cli/address_book.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "tools/cli/cli.h"
#include "tools/keys/own_file.h"

#define NODES_KEPT 32u
#define FILE_MAX   65536u

struct address_book {
	struct kv_memory memory; /* as it was read */
	char *endpoints, *dir, *read;
	const char *subject; /* the file's first line: the endpoints, or "" */
	char name[NAME_MAX + 1];
	bool told_use;

	/* as it was read or last written */
	char cluster[33];
	uint64_t version;
	char *addresses;

	struct own_writer writer;
};

/* ---- the file ---- */

static char *choose_dir(void)
{
	const char *own = secure_getenv("PAXFS_CACHE_DIR"), *cache = secure_getenv("XDG_CACHE_HOME");
	const char *home = secure_getenv("HOME");

	if (own)
		return own[0] == '/' ? mem_must_strdup(own) : NULL;
	if (geteuid() == 0) /* mounts at boot have no home */
		return mem_must_strdup("/var/cache/paxfs");
	if (cache && cache[0] == '/')
		return mem_must_printf("%s/paxfs", cache);
	return home && home[0] == '/' ? mem_must_printf("%s/.cache/paxfs", home) : NULL;
}

static void parse(struct address_book *b)
{
	char *rest = b->read, *endpoints = strsep(&rest, "\n"), *cluster = strsep(&rest, " ");
	char *version = strsep(&rest, " "), *addresses = strsep(&rest, "\n");

	if (!rest || strcmp(endpoints, b->subject) != 0 ||
	    !cluster_id_parse(cluster, b->memory.cluster) ||
	    !cli_parse_u64(version, 0, UINT64_MAX, &b->version))
		return;
	cluster_id_text(b->memory.cluster, b->cluster);
	b->memory.addresses = addresses;
}

static void load(struct address_book *b)
{
	int dir = own_file_open(AT_FDCWD, b->dir, O_RDONLY | O_DIRECTORY), fd;

	if (dir < 0)
		return;
	fd = own_file_open(dir, b->name, O_RDONLY);
	close(dir);
	if (fd < 0)
		return;
	b->read = mem_must_alloc(FILE_MAX + 1);
	if (read(fd, b->read, FILE_MAX) > 0)
		parse(b);
	close(fd);
}

/* ---- learning ---- */

/* The youngest nodes first: they stay longest. */
static char *other_addresses(const struct address_book *b, const struct kv_layout *l)
{
	char *list = mem_must_alloc((size_t)NODES_KEPT * ADDRESS_SIZE_MAX + 1), *end = list;

	for (uint32_t i = l->node_count, kept = 0; i-- > 0 && kept < NODES_KEPT;)
		if (!address_list_has(b->subject, l->nodes[i].address))
			end += snprintf(end, ADDRESS_SIZE_MAX + 1, "%s%s", kept++ ? "," : "",
					l->nodes[i].address);
	return list;
}

static void learn(struct kv_memory *m, const struct kv_layout *l)
{
	struct address_book *b = container_of(m, struct address_book, memory);
	char cluster[33], *addresses;
	bool same, needed;

	cluster_id_text(l->cluster, cluster);
	same = strcmp(cluster, b->cluster) == 0;
	if (same && l->version <= b->version)
		return;
	addresses = other_addresses(b, l);
	needed = addresses[0] || KV_CLUSTER_NUMBER(l->version) > 0;
	if (needed && (!same || strcmp(addresses, b->addresses) != 0 ||
		       KV_CLUSTER_NUMBER(l->version) != KV_CLUSTER_NUMBER(b->version)))
		own_writer_put(&b->writer,
			       mem_must_printf("%s\n%s %" PRIu64 " %s\n", b->subject, cluster,
					       l->version, addresses));
	else if (!needed && (b->addresses[0] || KV_CLUSTER_NUMBER(b->version) > 0))
		own_writer_put(&b->writer, mem_must_strdup(""));
	memcpy(b->cluster, cluster, sizeof(cluster));
	b->version = l->version;
	mem_free(b->addresses);
	b->addresses = addresses;
}

static int check(struct kv_memory *m, const struct kv_layout *l, struct msg *why)
{
	const struct address_book *b = container_of(m, struct address_book, memory);
	char cluster[33];

	cluster_id_text(l->cluster, cluster);
	if (strcmp(cluster, b->cluster) != 0 ||
	    KV_CLUSTER_NUMBER(l->version) >= KV_CLUSTER_NUMBER(b->version))
		return 0;
	return msg_set(why, ERR_UNREACHABLE,
		       "only nodes from before a rescue answer: stop them; if you have restored a "
		       "backup, remove %s/%s", b->dir, b->name);
}

static void used(struct kv_memory *m)
{
	struct address_book *b = container_of(m, struct address_book, memory);

	if (!b->told_use)
		cli_error(CLI_OK, "the store is not at %s: using %s, remembered in %s/%s", b->endpoints,
			  m->addresses, b->dir, b->name);
	b->told_use = true;
}

/* ---- forgetting ---- */

static bool is_about(int dir, const char *name, const char *endpoints)
{
	char *text = mem_must_alloc(FILE_MAX + 1);
	int fd = own_file_open(dir, name, O_RDONLY);
	bool found;

	if (fd >= 0 && read(fd, text, FILE_MAX) > 0)
		text[strcspn(text, "\n")] = '\0';
	found = address_list_overlaps(text, endpoints);
	if (fd >= 0)
		close(fd);
	mem_free(text);
	return found;
}

void address_book_forget(const char *endpoints)
{
	char *path = choose_dir();
	DIR *dir = path ? opendir(path) : NULL;

	mem_free(path);
	if (!dir)
		return;
	for (const struct dirent *e; (e = readdir(dir)) != NULL;)
		if (strspn(e->d_name, "0123456789abcdef") == 8 && !e->d_name[8] &&
		    is_about(dirfd(dir), e->d_name, endpoints))
			(void)unlinkat(dirfd(dir), e->d_name, 0);
	closedir(dir);
}

/* ---- opening ---- */

struct kv_memory *address_book_open(const char *endpoints)
{
	const char *file = secure_getenv("PAXFS_ADDRESS_FILE");
	const char *slash = file && file[0] == '/' ? strrchr(file + 1, '/') : NULL;
	char *dir = slash ? mem_must_printf("%.*s", (int)(slash - file), file) : choose_dir();
	struct address_book *b;

	if (!dir)
		return NULL;
	b = mem_must_alloc(sizeof(*b));
	b->memory = (struct kv_memory){.addresses = "", .learn = learn, .check = check, .used = used};
	b->endpoints = mem_must_strdup(endpoints);
	b->dir = dir;
	b->subject = slash ? "" : b->endpoints;
	if (slash)
		snprintf(b->name, sizeof(b->name), "%s", slash + 1);
	else
		snprintf(b->name, sizeof(b->name), "%08x", crc32c(0, endpoints, strlen(endpoints)));
	own_writer_init(&b->writer, b->dir, b->name);
	load(b);
	b->addresses = mem_must_strdup(b->memory.addresses);
	return &b->memory;
}

void address_book_close(struct kv_memory *m)
{
	struct address_book *b;

	if (!m)
		return;
	b = container_of(m, struct address_book, memory);
	own_writer_release(&b->writer);
	mem_free(b->addresses);
	mem_free(b->read);
	mem_free(b->dir);
	mem_free(b->endpoints);
	mem_free(b);
}
