/* spread_tables ENGINE_DIR: spreads the names and the blocks of a stopped node over all levels. For
 * the middle table of each level, it prints family, level, file, and a byte of the first, a middle
 * and the last block. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/lib/kv_engine_tables.h"

static void spread(const char *dir, enum engine_table table, const char *family)
{
	struct table_file files[TABLES_LEVELS][TABLES_PER_LEVEL];

	tables_spread(dir, table, files);
	for (unsigned level = 0; level < TABLES_LEVELS; level++) {
		const struct table_file *f = &files[level][1];

		printf("%s %u %s%s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", family, level, dir,
		       f->name, f->blocks[0], f->blocks[1], f->blocks[2]);
	}
}

int main(int argc, char **argv)
{
	if (argc != 2) {
		fprintf(stderr, "usage: spread_tables ENGINE_DIR\n");
		return 2;
	}
	spread(argv[1], TABLE_DATA, "data");
	spread(argv[1], TABLE_BLOCK, "block");
	return 0;
}
