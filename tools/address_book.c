#include "tools/address_book.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "tools/cluster_init.h"

#define NODES_KEPT 32u
#define FILE_MAX   65536u

struct address_book {
	struct kv_memory memory; /* as it was read */
	char *endpoints, *dir, *read;
	char name[16];
	bool told_use;

	/* as it was read or last written */
	char cluster[33];
	uint64_t version;
	char *addresses;

	pthread_t thread;
	bool has_thread;
	pthread_mutex_t lock; /* of the next two */
	bool writing;
	char *pending; /* the file's next text; "": remove it */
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

/* Who can write the file can lead this user to another store. */
static int open_own(int dir, const char *name, int flags)
{
	int fd = openat(dir, name, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	struct stat st;

	if (fd < 0 || (fstat(fd, &st) == 0 && st.st_uid == geteuid() && !(st.st_mode & 022)))
		return fd;
	close(fd);
	return -1;
}

static void parse(struct address_book *b)
{
	char *rest = b->read, *endpoints = strsep(&rest, "\n"), *cluster = strsep(&rest, " ");
	char *version = strsep(&rest, " "), *addresses = strsep(&rest, "\n");

	if (!rest || strcmp(endpoints, b->endpoints) != 0 || strlen(cluster) != sizeof(b->cluster) - 1 ||
	    !cli_parse_u64(version, 0, UINT64_MAX, &b->version))
		return;
	for (size_t i = 0; i < KV_CLUSTER_ID_SIZE; i++) {
		const char digits[] = {cluster[2 * i], cluster[2 * i + 1], '\0'};

		b->memory.cluster[i] = (uint8_t)strtoul(digits, NULL, 16);
	}
	cluster_id_text(b->memory.cluster, b->cluster);
	b->memory.addresses = addresses;
}

static void load(struct address_book *b)
{
	int dir = open_own(AT_FDCWD, b->dir, O_RDONLY | O_DIRECTORY), fd;

	if (dir < 0)
		return;
	fd = open_own(dir, b->name, O_RDONLY);
	close(dir);
	if (fd < 0)
		return;
	b->read = mem_must_alloc(FILE_MAX + 1);
	if (read(fd, b->read, FILE_MAX) > 0)
		parse(b);
	close(fd);
}

static void replace(int dir, const char *name, const char *text)
{
	char *draft = mem_must_printf("%s.%d", name, (int)getpid());
	int fd = open_own(dir, draft, O_WRONLY | O_CREAT | O_TRUNC);

	if (fd >= 0) {
		if (dprintf(fd, "%s", text) < 0 || fsync(fd) != 0 ||
		    renameat(dir, draft, dir, name) != 0)
			(void)unlinkat(dir, draft, 0);
		close(fd);
	}
	mem_free(draft);
}

static void store(const struct address_book *b, const char *text)
{
	char *parent = mem_must_printf("%.*s", (int)(strrchr(b->dir, '/') - b->dir), b->dir);
	int dir;

	(void)mkdir(parent, 0700);
	(void)mkdir(b->dir, 0700);
	mem_free(parent);
	dir = open_own(AT_FDCWD, b->dir, O_RDONLY | O_DIRECTORY);
	if (dir < 0)
		return;
	if (text[0])
		replace(dir, b->name, text);
	else
		(void)unlinkat(dir, b->name, 0);
	close(dir);
}

/* ---- the thread ---- */

static void *write_main(void *arg)
{
	struct address_book *b = arg;

	for (;;) {
		char *text;

		pthread_mutex_lock(&b->lock);
		text = b->pending;
		b->pending = NULL;
		b->writing = text != NULL;
		pthread_mutex_unlock(&b->lock);
		if (!text)
			return NULL;
		store(b, text);
		mem_free(text);
	}
}

static void write_soon(struct address_book *b, char *text)
{
	sigset_t all, before;

	pthread_mutex_lock(&b->lock);
	mem_free(b->pending);
	b->pending = text;
	if (!b->writing) {
		if (b->has_thread)
			pthread_join(b->thread, NULL); /* it has only to return */
		sigfillset(&all);
		pthread_sigmask(SIG_SETMASK, &all, &before);
		b->writing = b->has_thread = pthread_create(&b->thread, NULL, write_main, b) == 0;
		pthread_sigmask(SIG_SETMASK, &before, NULL);
	}
	pthread_mutex_unlock(&b->lock);
}

/* ---- learning ---- */

static bool is_listed(const char *list, const char *address)
{
	size_t len = strlen(address);

	for (const char *p = list; (p = strstr(p, address)) != NULL; p++)
		if ((p == list || p[-1] == ',') && (p[len] == ',' || p[len] == '\0'))
			return true;
	return false;
}

/* The youngest nodes first: they stay longest. */
static char *other_addresses(const struct address_book *b, const struct kv_layout *l)
{
	char *list = mem_must_alloc((size_t)NODES_KEPT * ADDRESS_SIZE_MAX + 1), *end = list;

	for (uint32_t i = l->node_count, kept = 0; i-- > 0 && kept < NODES_KEPT;)
		if (!is_listed(b->endpoints, l->nodes[i].address))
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
		write_soon(b, mem_must_printf("%s\n%s %" PRIu64 " %s\n", b->endpoints, cluster,
					      l->version, addresses));
	else if (!needed && (b->addresses[0] || KV_CLUSTER_NUMBER(b->version) > 0))
		write_soon(b, mem_must_strdup(""));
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
	char *text = mem_must_alloc(FILE_MAX + 1), *rest = text, *item;
	int fd = open_own(dir, name, O_RDONLY);
	bool found = false;

	if (fd >= 0 && read(fd, text, FILE_MAX) > 0)
		text[strcspn(text, "\n")] = '\0';
	while (!found && (item = strsep(&rest, ",")) != NULL)
		found = *item && is_listed(endpoints, item);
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
	char *dir = choose_dir();
	struct address_book *b;

	if (!dir)
		return NULL;
	b = mem_must_alloc(sizeof(*b));
	b->memory = (struct kv_memory){.addresses = "", .learn = learn, .check = check, .used = used};
	b->endpoints = mem_must_strdup(endpoints);
	b->dir = dir;
	snprintf(b->name, sizeof(b->name), "%08x", crc32c(0, endpoints, strlen(endpoints)));
	pthread_mutex_init(&b->lock, NULL);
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
	if (b->has_thread)
		pthread_join(b->thread, NULL);
	pthread_mutex_destroy(&b->lock);
	mem_free(b->pending);
	mem_free(b->addresses);
	mem_free(b->read);
	mem_free(b->dir);
	mem_free(b->endpoints);
	mem_free(b);
}
