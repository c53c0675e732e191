/* Tables for people. Widths are known beforehand, so each row can be printed as it arrives. */
#ifndef PAXFS_TOOLS_OUTPUT_TABLE_H
#define PAXFS_TOOLS_OUTPUT_TABLE_H

#include <stdint.h>
#include <stdio.h>

#define TABLE_COLUMNS_MAX 14
#define TABLE_CELL_SIZE	  288 /* bytes of a CELL(); other cells have any length */

struct table {
	int gap; /* blanks between columns */
	struct {
		/* Leading blanks widen the gap. The last may be empty. NULL hides the column. */
		const char *title;
		int width; /* as for printf: negative aligns left, and a longer cell is not cut */
	} columns[TABLE_COLUMNS_MAX];
};
/* clang-format off */
#define TABLE(gap, ...) {gap, {__VA_ARGS__}}
/* clang-format on */

/* The texts of a row. The first NULL ends it, and no padding follows the last cell. */
#define CELLS(...) ((const char *const[TABLE_COLUMNS_MAX + 1]){__VA_ARGS__})

/* These texts live until the end of the enclosing block. */
#define CELL(...)	 table_cell((char[TABLE_CELL_SIZE]){0}, __VA_ARGS__)
#define CELL_NUMBER(n)	 CELL("%llu", (unsigned long long)(n))
#define CELL_SIZE(bytes) table_size((char[16]){0}, bytes)
const char *table_cell(char *out, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
const char *table_size(char out[16], uint64_t bytes);

void table_fit(struct table *t, int column, const char *text); /* widens a left-aligned column */

/* These escape the cells as screen_write() does. */
void table_head(FILE *to, const struct table *t);
void table_row(FILE *to, const struct table *t, const char *const *cells);
/* Leaves the line open, so that the caller can fill a last cell of "". Returns the columns used. */
int table_start(FILE *to, const struct table *t, const char *const *cells);

/* A row, or for NULL the heading, without escapes and newline. The caller frees it. */
char *table_line(const struct table *t, const char *const *cells);

#endif
