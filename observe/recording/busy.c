#include "observe/recording/busy.h"

#include <stdlib.h>

#define CUT "..."

/* That of @ino, or else the one to replace. */
static struct busy_name *place_of(struct busy *b, uint64_t ino)
{
	struct busy_name *set = b->names[(ino * 0x9e3779b97f4a7c15ull >> 40) % BUSY_SETS], *oldest = set;

	for (struct busy_name *n = set; n < set + BUSY_WAYS; n++) {
		if (n->ino == ino)
			return n;
		if (n->used < oldest->used)
			oldest = n;
	}
	return oldest;
}

void busy_learn(struct busy *b, uint64_t ino, uint64_t parent, const char *name, bool is_dir)
{
	struct busy_name *n = place_of(b, ino);
	size_t len = strlen(name);

	if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return;
	n->ino = ino;
	n->parent = parent;
	n->is_dir = is_dir;
	n->used = ++b->uses;
	if (len < sizeof(n->name)) {
		memcpy(n->name, name, len + 1);
		return;
	}
	len = sizeof(n->name) - sizeof(CUT);
	while (len > 0 && (name[len] & 0xc0) == 0x80) /* inside a character */
		len--;
	memcpy(n->name, name, len);
	memcpy(n->name + len, CUT, sizeof(CUT));
}

const struct busy_name *busy_find(struct busy *b, uint64_t ino)
{
	struct busy_name *n = place_of(b, ino);

	if (!ino || n->ino != ino)
		return NULL;
	n->used = ++b->uses;
	return n;
}

static bool prepend(const char *start, char **at, struct slice name)
{
	if ((size_t)(*at - start) < name.len + sizeof(CUT))
		return false;
	*at -= name.len + 1;
	**at = '/';
	memcpy(*at + 1, name.p, name.len);
	return true;
}

void busy_path(struct busy *b, uint64_t ino, const char *name, char out[TRACE_PATH_SIZE])
{
	char *at = out + TRACE_PATH_SIZE - 1;
	bool whole = true;

	*at = '\0';
	if (name || ino == b->root)
		whole = prepend(out, &at, slice_str(name ? name : ""));
	while (whole && ino != b->root) {
		const struct busy_name *n = busy_find(b, ino);

		whole = n && prepend(out, &at, slice_str(n->name));
		if (whole)
			ino = n->parent;
	}
	if (!whole)
		at = memset(at - strlen(CUT), '.', strlen(CUT));
	memmove(out, at, strlen(at) + 1);
}

void busy_count(struct busy *b, uint64_t dir, const struct digest_load *call)
{
	struct busy_dir *place = b->dirs;

	for (struct busy_dir *d = b->dirs; d < b->dirs + BUSY_DIRS && place->ino != dir; d++)
		if (d->ino == dir || d->weight < place->weight)
			place = d;
	if (place->ino != dir)
		*place = (struct busy_dir){.ino = dir, .weight = place->weight};
	place->weight++;
	digest_load_add(&place->load, call);
}

static int busiest_first(const void *a, const void *b)
{
	const struct busy_dir *x = a, *y = b;

	return (x->load.calls < y->load.calls) - (x->load.calls > y->load.calls);
}

void busy_take(struct busy *b, struct digest *g)
{
	uint32_t i;

	qsort(b->dirs, BUSY_DIRS, sizeof(b->dirs[0]), busiest_first);
	for (i = 0; i < DIGEST_DIRS_MAX && b->dirs[i].load.calls; i++) {
		g->dirs[i].inode = b->dirs[i].ino;
		g->dirs[i].load = b->dirs[i].load;
		busy_path(b, b->dirs[i].ino, NULL, g->dirs[i].path);
	}
	g->dir_count = i;
	memset(b->dirs, 0, sizeof(b->dirs));
}
