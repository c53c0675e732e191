/* diverge DATA_DIR GROUP [counter]: changes the last byte of a group's first large block of file
 * data, or of its first counter of a volume, in a node that is stopped. The engine writes sound
 * checksums: only other replicas show it, or fsck.
 * diverge DATA_DIR GROUP bitmap: the group forgets which cells of blocks/0 it owns.
 * diverge DATA_DIR GROUP short: it loses its last small record, and its tally does not notice.
 * diverge DATA_DIR GROUP old: the same, but before its first count. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cell/cell_device.h"
#include "kv/engine/engine_tally_internal.h"

#define LARGE 4096u

static bool change_first(struct engine_group *g, enum engine_table table, struct slice from,
			 size_t len_min)
{
	struct engine_iter *it = engine_iter_new(g, table, from, (struct slice){0});
	struct buf key = BUF_INIT, value = BUF_INIT;
	bool found;

	for (; engine_iter_valid(it) && value.len < len_min; engine_iter_next(it))
		if (buf_set(&key, engine_iter_key(it)) != 0 ||
		    buf_set(&value, engine_iter_value(it)) != 0)
			abort();
	engine_iter_free(it);
	found = value.len >= len_min;
	if (found) {
		value.data[value.len - 1] ^= 1;
		engine_begin(g);
		engine_put(g, table, buf_slice(&key), buf_slice(&value));
		engine_commit(g, engine_applied(g));
	}
	buf_release(&key);
	buf_release(&value);
	return found;
}

static bool forget_cells(struct engine_group *g)
{
	static const char key[] = "\377cells/\0\0\0\0";

	engine_begin(g);
	engine_del(g, TABLE_STATE, slice_of(key, sizeof(key) - 1));
	engine_commit(g, engine_applied(g));
	return true;
}

static bool lose_last(struct engine_group *g, bool keeps_tally)
{
	struct engine_iter *it =
		engine_iter_new(g, TABLE_DATA, (struct slice){0}, (struct slice){0});
	struct engine_tally tally = {0};
	struct buf key = BUF_INIT;
	bool found = engine_iter_valid(it) && (!keeps_tally || engine_tally_get(g, &tally));

	for (; engine_iter_valid(it); engine_iter_next(it))
		found &= buf_set(&key, engine_iter_key(it)) == 0;
	engine_iter_free(it);
	engine_begin(g);
	engine_del(g, TABLE_DATA, buf_slice(&key));
	engine__tally_set(g, &tally);
	engine_commit(g, engine_applied(g));
	buf_release(&key);
	return found;
}

int main(int argc, char **argv)
{
	struct msg m = {"usage: diverge DATA_DIR GROUP [counter|bitmap|short|old]"};
	struct engine_group *g;
	struct cell_config cfg = {0};
	struct cell_store *cells;
	struct engine *e;
	bool done;

	if (argc >= 3 && chdir(argv[1]) == 0)
		cfg.device = cell_device_dir(".", "blocks");
	if (!cfg.device || cell_store_open(&cfg, &cells, &m) != 0 ||
	    engine_rocks_open(&(struct engine_config){.dir = "engine"}, &e, &m) != 0) {
		fprintf(stderr, "%s\n", m.text);
		return 2;
	}
	engine_use_cells(e, cells);
	g = engine_group_open(e, (uint32_t)strtoul(argv[2], NULL, 10));
	if (argc == 3)
		done = change_first(g, TABLE_BLOCK, (struct slice){0}, LARGE);
	else if (strcmp(argv[3], "bitmap") == 0)
		done = forget_cells(g);
	else if (strcmp(argv[3], "counter") != 0)
		done = lose_last(g, strcmp(argv[3], "short") == 0);
	else
		done = change_first(g, TABLE_STATE, slice_str("u"), 1);
	done = done && engine_flush(e) == 0;
	engine_group_close(g);
	engine_close(e);
	cell_store_close(cells);
	cell_device_free(cfg.device);
	if (!done)
		fprintf(stderr, "diverge: group %s has no such record, or the flush failed\n",
			argv[2]);
	return !done;
}
