/* The printer of tables. */
#include "tests/lib/check.h"
#include "tools/output/table.h"

static const struct table three = TABLE(1, {"id", -4}, {"size", 6}, {" name", -8}, {"", 0});
static int used;

static const char *printed(const struct table *t, const char *const *cells)
{
	static char text[256];
	FILE *to = fmemopen(text, sizeof(text), "w");

	CHECK_NOT_NULL(to);
	used = table_start(to, t, cells);
	CHECK_INT_EQ(fclose(to), 0);
	return text;
}

static void cells_stand_under_their_titles(void)
{
	CHECK_STR_EQ(printed(&three, NULL), "id     size  name");
	CHECK_STR_EQ(printed(&three, CELLS(CELL_NUMBER(7), CELL_SIZE(1536), "a", CELL("%02x", 10))),
		     "7      1.5K  a        0a");
}

static void long_cells_are_not_cut(void)
{
	CHECK_STR_EQ(printed(&three, CELLS("123456", "12345678", "a")), "123456 12345678  a");
}

static void only_an_empty_cell_leaves_blanks_at_the_end(void)
{
	CHECK_STR_EQ(printed(&three, CELLS("1", NULL, "a")), "1");
	CHECK_STR_EQ(printed(&three, CELLS("1", "2", "")), "1         2  ");
	CHECK_INT_EQ(used, 13);
}

static void widths_are_those_on_the_screen(void)
{
	CHECK_STR_EQ(printed(&three, CELLS("\xc3\xa4", "\033")), "\xc3\xa4      \\x1b");
	CHECK_INT_EQ(used, 11);
}

static void columns_widen_and_hide(void)
{
	struct table t = TABLE(2, {"id", -2}, {NULL, 9}, {"name", 0});

	table_fit(&t, 0, "12345");
	table_fit(&t, 0, "123");
	CHECK_STR_EQ(printed(&t, NULL), "id     name");
	CHECK_STR_EQ(printed(&t, CELLS("1", "hidden", "a")), "1      a");
}

static const struct check_test tests[] = {
	CHECK_TEST(cells_stand_under_their_titles), CHECK_TEST(long_cells_are_not_cut),
	CHECK_TEST(only_an_empty_cell_leaves_blanks_at_the_end),
	CHECK_TEST(widths_are_those_on_the_screen), CHECK_TEST(columns_widen_and_hide)};
CHECK_MAIN(tests)
