/* The way of a name: from a log line through the journal into a bundle. */
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/logger.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "observe/recording/journal.h"
#include "tests/lib/check.h"
#include "tools/output/veil.h"

static const struct net_secret salt = {{1}}, other_salt = {{2}};
static struct journal journal = JOURNAL_INIT;
static struct buf text;
static uint64_t now_s;

static void keep(const char *line, size_t len)
{
	journal_add(&journal, now_s, slice_of(line, len));
}

static void next_hour(void)
{
	now_s += JOURNAL_SPAN_S;
	CHECK_INT_EQ(logger_open("/dev/null", NULL), 0);
	logger_set_keeper(keep);
}

static const char *bundled(const struct net_secret *with)
{
	struct buf lines = BUF_INIT;

	buf_reset(&text);
	journal_read(&journal, now_s, &lines);
	veil_log(with, buf_slice(&lines), &text);
	buf_add_u8(&text, 0);
	buf_release(&lines);
	return (const char *)text.data;
}

static void the_same_name_has_the_same_hash(void)
{
	char a[13], b[13], c[13];

	log_info("%d: " LOG_NAME " to " LOG_NAME ".", 12345, "/dir/file", "file");
	CHECK_CONTAINS(bundled(NULL), "12345: /dir/file to file.\n");
	CHECK_INT_EQ(sscanf(bundled(&salt), "%*s info 12345: /#%12s/#%12s to #%12s.", a, b, c), 3);
	CHECK_STR_EQ(b, c);
	CHECK_TRUE(strcmp(a, b) != 0);
	CHECK_TRUE(!strstr(bundled(&other_salt), a));
}

static void no_name_escapes_its_mark(void)
{
	log_info(LOG_NAME " end", "X\002X\nX\001X%s");
	CHECK_CONTAINS(bundled(&salt), " end\n");
	for (int before = 1990; before < 2030; before++) /* the line is cut at each place */
		log_info("%*s" LOG_NAME, before, "", "XXXXXXXX");
	log_info("last");
	CHECK_CONTAINS(bundled(&salt), "last\n");
	CHECK_TRUE(!strchr(bundled(&salt), 'X'));
}

static void the_engine_marks_its_keys(void)
{
	static struct rocks engine = {.dir = "data"};

	CHECK_OK(rocks__library_load(&(struct msg){""}));
	(void)rocks__error(&engine, strdup("Corruption: at XXXXXX"), "read", 0, slice_str("XXXXXX"));
	CHECK_CONTAINS(bundled(NULL), "585858585858");
	CHECK_TRUE(!strstr(bundled(&salt), "585858585858") && !strchr(bundled(&salt), 'X'));
}

static void unknown_fields_are_hidden(void)
{
	json_t *json = json_pack("{s:[{s:s, s:s, s:[s], s:s}]}", "records", "call", "mkdir", "path",
				 "/X", "text", "X", "new", "X");
	char *shown;

	veil_json(&salt, json);
	shown = json_dumps(json, 0);
	CHECK_CONTAINS(shown, "\"mkdir\", \"path\": \"/#");
	CHECK_TRUE(!strchr(shown, 'X'));
	free(shown);
	json_decref(json);
}

static void the_journal_keeps_an_hour_or_says_so(void)
{
	const char *line;
	long last = -1;

	for (int i = 0; i < 3000; i++)
		log_info("%*s=%d", 900 + i % 7, "", i);
	now_s += JOURNAL_SPAN_S - 1;
	line = bundled(NULL);
	CHECK_CONTAINS(line, "did not fit");
	CHECK_TRUE(text.len < JOURNAL_SIZE && text.len > JOURNAL_SIZE / 10 * 9);
	while ((line = strchr(line + 1, '=')) != NULL) {
		long number = strtol(line + 1, NULL, 10);

		CHECK_TRUE(last < 0 || number == last + 1);
		last = number;
	}
	CHECK_INT_EQ(last, 2999);
	now_s++;
	CHECK_STR_EQ(bundled(NULL), "");
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(next_hour, NULL, the_same_name_has_the_same_hash),
	CHECK_TEST_WITH(next_hour, NULL, no_name_escapes_its_mark),
	CHECK_TEST_WITH(next_hour, NULL, the_engine_marks_its_keys),
	CHECK_TEST(unknown_fields_are_hidden),
	CHECK_TEST_WITH(next_hour, NULL, the_journal_keeps_an_hour_or_says_so),
};
CHECK_MAIN(tests)
