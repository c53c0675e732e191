#include "tools/output/table.h"

#include <stdlib.h>

#include "base/mem.h"
#include "observe/health/status_size.h"
#include "tools/output/screen.h"

const char *table_cell(char *out, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(out, TABLE_CELL_SIZE, fmt, ap);
	va_end(ap);
	return out;
}

const char *table_size(char out[16], uint64_t bytes)
{
	status_size(out, bytes);
	return out;
}

void table_fit(struct table *t, int column, const char *text)
{
	if (screen_columns(text) > -t->columns[column].width)
		t->columns[column].width = -screen_columns(text);
}

char *table_line(const struct table *t, const char *const *cells)
{
	char *line = mem_must_strdup("");

	for (int i = 0, blanks = 0; i < TABLE_COLUMNS_MAX && (!cells || cells[i]); i++) {
		const char *title = t->columns[i].title, *text;
		int width = t->columns[i].width, indent, spare;
		char *before = line;

		if (!title || (!cells && !title[0]))
			continue;
		indent = (int)strspn(title, " ");
		text = cells ? cells[i] : title + indent;
		spare = abs(width) - screen_columns(text);
		blanks += indent + (width > 0 && spare > 0 ? spare : 0);
		line = mem_must_printf("%s%*s%s", before, blanks, "", text);
		mem_free(before);
		blanks = t->gap + (width < 0 && spare > 0 ? spare : 0);
	}
	return line;
}

int table_start(FILE *to, const struct table *t, const char *const *cells)
{
	char *line = table_line(t, cells);
	int used = screen_columns(line);

	screen_write(to, slice_str(line));
	mem_free(line);
	return used;
}

void table_row(FILE *to, const struct table *t, const char *const *cells)
{
	table_start(to, t, cells);
	fputc('\n', to);
}

void table_head(FILE *to, const struct table *t)
{
	table_row(to, t, NULL);
}
