#include "tools/commands/cluster/scrub_files.h"

#include <stdio.h>

#include "base/mem.h"
#include "kv/file_check_wire.h"
#include "kv/wire.h"
#include "tools/ask/asking.h"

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
	struct reach_way way = cli_way(s->session);
	struct asking a = {way.loop, way.transport, KV_SCRUB, slice_str(body),
			   .wait_ns = way.wait_ns};
	char *addresses = census_addresses(s->census);
	struct scrub_files sum = {0};

	asking_add(&a, addresses);
	(void)asking_run(&a); /* the next sleep ends an interrupted command */
	for (uint32_t i = 0; i < a.count; i++) {
		struct kv_file_check c;

		if (a.items[i].err || kv_file_check_decode(buf_slice(&a.items[i].reply), &c) != 0)
			continue;
		sum.running += c.running;
		sum.rewritten += c.rewritten;
		sum.damaged += c.damaged;
		if (list && (c.rewritten || c.damaged))
			add_finding(s, &c, list);
	}
	asking_release(&a);
	mem_free(addresses);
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
