#include "tools/backup/backup_chains.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

#define DIGITS	   "[0-9][0-9]"
#define HEX	   "[0-9a-f][0-9a-f]"
#define CHAIN	   "chain-"
#define MARK	   "damaged"
#define NUMBER_MAX 999999u

enum level { STORES, CHAINS, ARCHIVES };

static const char *const patterns[] = {
	[STORES] = "store-" HEX HEX HEX HEX,
	[CHAINS] = CHAIN DIGITS DIGITS DIGITS,
	[ARCHIVES] = "[0-9]" DIGITS "-" DIGITS DIGITS "-" DIGITS "-" DIGITS "T" DIGITS DIGITS
		     "Z.tar?(.gz|.zst)",
};

/* ---- names ---- */

static char *join(const char *dir, const char *name)
{
	return mem_must_printf("%s%s%s", dir, *dir && dir[strlen(dir) - 1] == '/' ? "" : "/", name);
}

char *backup_store_path(const char *dir, const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	char id[33], *name, *path;

	cluster_id_text(store, id);
	name = mem_must_printf("store-%.8s", id);
	path = join(dir, name);
	mem_free(name);
	return path;
}

char *backup_chain_path(const char *store, uint32_t number)
{
	return number > NUMBER_MAX ? NULL : mem_must_printf("%s/" CHAIN "%06u", store, number);
}

char *backup_archive_path(const char *chain, const struct backup_file *f)
{
	time_t seconds = (time_t)(f->head.time_ns / NS_PER_S);
	const char *suffix = "";
	char date[32];
	struct tm tm;

	CHECK(f->head.sequence < BACKUP_CHAIN_LENGTH_MAX);
	if (f->compression)
		suffix = strcmp(f->compression, "gzip") == 0 ? ".gz" : ".zst";
	(void)strftime(date, sizeof(date), "%Y-%m-%dT%H%MZ", gmtime_r(&seconds, &tm));
	return mem_must_printf("%s/%03u-%s.tar%s", chain, f->head.sequence, date, suffix);
}

int backup_compare_dates(const char *a, const char *b)
{
	size_t skipped = strlen("/000-");

	return strncmp(strrchr(a, '/') + skipped, strrchr(b, '/') + skipped,
		       strlen("2000-01-01T0000"));
}

/* ---- listing ---- */

struct listing {
	struct backup_chains *all;
	struct backup_chain chain; /* the one that is being read */
	uint32_t last;		   /* the highest sequence to take */
};

typedef int take_fn(struct listing *l, const char *path, const char *name, struct msg *m);

/* A dangling link counts: what lies on an unmounted disk may be the newest backup. */
static int each(struct listing *l, const char *dir, enum level level, take_fn *take, struct msg *m)
{
	struct dirent **names = NULL;
	int err = 0, count = scandir(dir, &names, NULL, alphasort);

	if (count < 0)
		return msg_set(m, ERR_IO, "cannot read %s: %s", dir, strerror(errno));
	for (int i = 0; i < count; i++) {
		char *path = join(dir, names[i]->d_name);
		struct stat st;

		if (!err && fnmatch(patterns[level], names[i]->d_name, FNM_EXTMATCH) == 0 &&
		    (stat(path, &st) != 0 ||
		     (level == ARCHIVES ? S_ISREG(st.st_mode) : S_ISDIR(st.st_mode))))
			err = take(l, path, names[i]->d_name, m);
		mem_free(path);
		free(names[i]);
	}
	free(names);
	return err;
}

static int take_archive(struct listing *l, const char *path, const char *name, struct msg *m)
{
	uint32_t sequence = (uint32_t)strtoul(name, NULL, 10);
	struct backup_chain *c = &l->chain;

	(void)m;
	if (sequence > l->last)
		return 0;
	if (!c->latest || backup_compare_dates(path, c->latest) >= 0) {
		mem_free(c->latest);
		c->latest = mem_must_strdup(path);
	}
	c->has_twins |= sequence < c->count;
	if (sequence < c->count)
		return 0;
	c->archives = mem_must_realloc(c->archives, sizeof(*c->archives) * (sequence + 1));
	while (c->count < sequence)
		c->archives[c->count++] = NULL;
	c->archives[c->count++] = mem_must_strdup(path);
	return 0;
}

static int take_chain(struct listing *l, const char *path, const char *name, struct msg *m)
{
	struct backup_chains *all = l->all;
	int err;

	l->chain = (struct backup_chain){0};
	err = each(l, path, ARCHIVES, take_archive, m);
	if (l->chain.count == 0)
		return err;
	l->chain.path = mem_must_strdup(path);
	if (name) {
		l->chain.store_len = strlen(path) - strlen(name) - 1;
		l->chain.number = (uint32_t)strtoul(name + strlen(CHAIN), NULL, 10);
	}
	all->v = mem_must_realloc(all->v, sizeof(*all->v) * (all->count + 1));
	all->v[all->count++] = l->chain;
	return err;
}

static int take_store(struct listing *l, const char *path, const char *name, struct msg *m)
{
	(void)name;
	return each(l, path, CHAINS, take_chain, m);
}

int backup_chains_list(const char *dir, struct backup_chains *out, struct msg *m)
{
	return each(&(struct listing){.all = out, .last = UINT32_MAX}, dir, STORES, take_store, m);
}

int backup_chains_end_at(const char *path, struct backup_chains *out, struct msg *m)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	struct listing l = {.all = out, .last = (uint32_t)strtoul(name, NULL, 10)};
	struct stat st;
	char *dir;
	int err;

	if (fnmatch(patterns[ARCHIVES], name, FNM_EXTMATCH) != 0 || l.last == 0 ||
	    stat(path, &st) != 0 || !S_ISREG(st.st_mode))
		return 0;
	dir = slash ? mem_must_printf("%.*s", (int)(name - path), path) : mem_must_strdup(".");
	err = take_chain(&l, dir, NULL, m);
	mem_free(dir);
	return err;
}

int backup_chains_find(const char *path, struct backup_chains *out, struct msg *m)
{
	struct listing l = {.all = out, .last = UINT32_MAX};
	struct stat st;
	int err;

	if (strcmp(path, "-") == 0 || stat(path, &st) != 0 || !S_ISDIR(st.st_mode))
		return 0;
	err = backup_chains_list(path, out, m);
	if (!err && out->count == 0)
		err = take_store(&l, path, NULL, m);
	if (!err && out->count == 0)
		err = take_chain(&l, path, NULL, m);
	if (!err && out->count == 0)
		return msg_set(m, ERR_NOT_FOUND,
			       "%s has no backups of `paxfs backup --dir`: mount its disk, or name "
			       "the archives themselves",
			       path);
	return err;
}

void backup_chains_release(struct backup_chains *all)
{
	for (uint32_t i = 0; i < all->count; i++) {
		for (uint32_t k = 0; k < all->v[i].count; k++)
			mem_free(all->v[i].archives[k]);
		mem_free(all->v[i].archives);
		mem_free(all->v[i].latest);
		mem_free(all->v[i].path);
	}
	mem_free(all->v);
	*all = (struct backup_chains){0};
}

/* ---- one chain ---- */

bool backup_chain_is_newest(const struct backup_chains *all, const struct backup_chain *c)
{
	return c + 1 == all->v + all->count || strncmp(c->path, c[1].path, c->store_len) != 0;
}

int backup_chain_check_names(const struct backup_chain *c, struct msg *m)
{
	if (c->has_twins)
		return msg_set(m, ERR_CORRUPT, "%s has two archives with one number", c->path);
	for (uint32_t i = 0; i < c->count; i++)
		if (!c->archives[i])
			return msg_set(m, ERR_CORRUPT, "%s lacks archive %03u", c->path, i);
	return 0;
}

void backup_chain_mark(const struct backup_chain *c, bool damaged)
{
	char *path = join(c->path, MARK);
	int fd = damaged ? open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600) : -1;

	if (fd >= 0) {
		(void)fsync(fd);
		close(fd);
	}
	if (!damaged && backup_chain_is_marked(c))
		(void)unlink(path);
	mem_free(path);
}

bool backup_chain_is_marked(const struct backup_chain *c)
{
	char *path = join(c->path, MARK);
	struct stat st;
	bool marked = lstat(path, &st) == 0 && st.st_size == 0;

	mem_free(path);
	return marked;
}
