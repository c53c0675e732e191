#include "tools/output/progress_line.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/output/status_text.h"

#define LINE_NS (5 * NS_PER_S) /* between lines that go to no terminal */

void progress_line_show(struct progress_line *p, const struct msg *text, uint64_t now_ns)
{
	bool terminal = isatty(STDERR_FILENO),
	     fits = terminal && strlen(text->text) < STATUS_COLUMNS;

	if (strcmp(p->shown.text, text->text) == 0 ||
	    (!fits && (now_ns < p->next_ns || !text->text[0])))
		return;
	fprintf(stderr, "%s%s%s", terminal ? "\r\033[K" : "", text->text, fits ? "" : "\n");
	p->shown = *text;
	if (!fits)
		p->next_ns = now_ns + LINE_NS;
}

void progress_line_clear(struct progress_line *p)
{
	progress_line_show(p, &(struct msg){""}, 0);
}
