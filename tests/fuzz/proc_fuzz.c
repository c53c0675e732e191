/* The parsers of /proc, whose texts contain what any user has named a program. Each gets the input. */
#include <stdio.h>

#include "base/proc.h"
#include "tests/fuzz/fuzz.h"

/* No name changes another field. */
static void as_name(const char *name)
{
	struct proc_stat s;
	char text[128];

	snprintf(text, sizeof(text), "1 (%.15s) T 7 1 1 0 -1 0 0 0 0 0 14 15 0 0 20 0 1 0 22\n", name);
	CHECK(proc_parse_stat(text, &s));
	CHECK(s.state == 'T' && s.parent == 7 && s.start_ticks == 22);
	CHECK(strncmp(s.name, name, PROC_NAME_SIZE - 1) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct fuzz_in in = fuzz_in_of(data, size);
	char *text = fuzz_text(&in);
	struct buf groups = BUF_INIT;
	struct proc_status status;
	struct proc_stat stat;
	struct proc_call call;
	bool parsed = proc_parse_stat(text, &stat);

	CHECK(parsed == (stat.state != 0));
	CHECK(stat.parent >= 0 && strlen(stat.name) < PROC_NAME_SIZE);
	parsed = proc_parse_status(text, &status, &groups);
	CHECK(parsed == (status.state != 0));
	CHECK(status.parent >= 0 && status.process >= 0 && strlen(status.name) < PROC_NAME_SIZE);
	CHECK(parsed ? groups.len <= size * sizeof(uint32_t) : groups.len == 0);
	parsed = proc_parse_call(text, &call);
	CHECK(parsed || (call.number == 0 && call.stack == 0));
	(void)proc_number(text, "ino");
	as_name(text);
	buf_release(&groups);
	mem_free(text);
	return 0;
}
