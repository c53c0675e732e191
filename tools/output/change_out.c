#include "tools/output/change_out.h"

#include "tools/output/json_out.h"
#include "tools/output/screen.h"

void change_print(FILE *to, const struct fs_view_change *c)
{
	fprintf(to, "%c ", c->kind);
	if (c->from) {
		screen_put(to, c->from, SCREEN_ANY);
		fputs(c->dir ? "/ -> " : " -> ", to);
	}
	screen_put(to, c->path, SCREEN_ANY);
	fputs(c->dir ? "/\n" : "\n", to);
}

json_t *change_json(const struct fs_view_change *c)
{
	json_t *o = json_pack("{s:s, s:s}", "change",
			      c->kind == 'A'   ? "added"
			      : c->kind == 'D' ? "deleted"
			      : c->kind == 'R' ? "renamed"
					       : "modified",
			      "type", c->dir ? "directory" : "file");

	json_put_text(o, "path", c->path);
	if (c->from)
		json_put_text(o, "from", c->from);
	return o;
}
