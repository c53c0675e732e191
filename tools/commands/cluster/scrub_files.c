#include "tools/commands/cluster/scrub_files.h"

#include <stdio.h>

#include "base/mem.h"
#include "kv/file_check_wire.h"
#include "kv/wire.h"

static void add_finding(const struct steering *s, const struct kv_file_check *c, json_t *list)
{
	if (!s->options.json)
		printf("node %u has damage in its log or small files: %u written anew, %u still "
		       "damaged\n",
		       c->node, c->rewritten, c->damaged);
	json_array_append_new(list, json_pack("{s:i, s:i, s:i}", "node", (int)c->node, "rewritten",
					      (int)c->rewritten, "damaged", (int)c->damaged));
}

/* The scrubs of the groups report the nodes that are down. @list may be NULL. */
static struct scrub_files ask(struct steering *s, const char *body, json_t *list)
{
	struct kv_answers a = census_ask(s->census, KV_SCRUB, slice_str(body));
	struct scrub_files sum = {0};

	for (uint32_t i = 0; i < a.count; i++) {
		struct kv_file_check c;

		if (a.of[i].err || kv_file_check_decode(a.of[i].e.body, &c) != 0)
			continue;
		sum.running += c.running;
		sum.rewritten += c.rewritten;
		sum.damaged += c.damaged;
		if (list && (c.rewritten || c.damaged))
			add_finding(s, &c, list);
	}
	kv_answers_release(&a);
	return sum;
}

void scrub_files_begin(struct steering *s)
{
	(void)ask(s, KV_SCRUB_CHECK_FILES, NULL);
}

int scrub_files_look(struct steering *s, struct msg *text)
{
	uint32_t running = ask(s, KV_SCRUB_FILES, NULL).running;

	msg_add(text, "scrubbing: the log of %u node%s", running, running == 1 ? "" : "s");
	return running ? STEERING_GO_ON : CLI_OK;
}

json_t *scrub_files_list(struct steering *s, struct scrub_files *sum)
{
	json_t *list = json_array();

	*sum = ask(s, KV_SCRUB_FILES, list);
	return list;
}
