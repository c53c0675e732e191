#include "tools/commands/deploy/siblings.h"

#include <stdio.h>
#include <sys/sysinfo.h>

#include "base/mem.h"
#include "base/u64.h"
#include "kv/datadir/datadir.h"
#include "tools/cli/passes.h"
#include "tools/cli/steering.h"

constexpr unsigned CORES_OF_NODE = 8;

static int ask_as(const struct node_service *first, const struct cli_client_options *o,
		  struct steering *s)
{
	char *key = mem_must_printf("%s/%s", first->dir, DATADIR_KEY);
	int rc;

	s->options = *o;
	s->options.endpoints = first->address;
	s->options.key_file = key;
	rc = steering_run(s);
	mem_free(key);
	return rc;
}

struct admission {
	const struct node_service *node;
	struct kv_token *token;
};

/* An interrupted run may have left a token, whose secret is gone. */
static int make_token(struct steering *s)
{
	const struct admission *a = s->ctx;
	char text[KV_TOKEN_SIZE], *name = mem_must_printf("node@%s", a->node->address);
	int rc = steering_revoke_offers(s, name);

	if (rc == CLI_OK && datadir_state(a->node->dir) < DATADIR_IS_MEMBER)
		rc = steering_offer_node(s, name, text);
	else
		passes_token(s->session, &s->census->roster, NULL, text);
	if (rc == CLI_OK && kv_token_parse(slice_str(text), a->token) != 0)
		rc = cli_error(CLI_FAILED, "cannot make a token for the next node");
	explicit_bzero(text, sizeof(text));
	mem_free(name);
	return rc;
}

int siblings_token(const struct node_service *first, const struct cli_client_options *o,
		   const struct node_service *node, struct kv_token *out)
{
	struct admission a = {node, out};

	return ask_as(first, o, &(struct steering){.run = make_token, .ctx = &a});
}

static int add_groups(struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	uint32_t wanted = 0;
	int rc;

	for (uint32_t i = 0; i < r->node_count; i++)
		wanted += r->nodes[i].state == KV_NODE_ACTIVE ? SIBLINGS_GROUPS : 0;
	wanted = (uint32_t)u64_min(wanted, GROUPS_MAX - 1);
	if (wanted < r->group_count)
		return CLI_OK;
	s->request = (struct kv_steer){.op = KV_STEER_GROUPS, .number = wanted};
	rc = steering_ask(s);
	if (rc == CLI_OK)
		fprintf(stderr, "the store now has %u groups for data\n", wanted);
	return rc;
}

int siblings_add_groups(const struct node_service *first, const struct cli_client_options *o)
{
	return ask_as(first, o, &(struct steering){.run = add_groups});
}

void siblings_suggest(void)
{
	unsigned cores = (unsigned)get_nprocs(), nodes = 0;
	unsigned fit = (unsigned)u64_min(cores / CORES_OF_NODE, SIBLINGS_MAX);

	for (struct node_service n = {0}; node_service_next(&n);)
		nodes++;
	if (fit > nodes)
		fprintf(stderr,
			"this machine has %u cores, enough for %u nodes: see --nodes in "
			"docs/deploy/sizing.md#several-nodes-on-one-machine\n",
			cores, fit);
}
