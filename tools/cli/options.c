#include "tools/cli/options.h"

#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "tools/cli/suggest.h"

#define ROWS_MAX  64  /* the bits of `given` */
#define LONG_ONLY 256 /* getopt's codes for options without a letter begin here */

struct row {
	const struct cli_option *option;
	char name[32]; /* "--count", or empty */
	int code;
	bool has_value;
	uint64_t bit;
};

struct parser {
	struct row rows[ROWS_MAX], *end;
	struct option longs[ROWS_MAX + 1];
	int long_count;
	struct msg shorts;
};

/* ---- the table ---- */

static bool allows(const char *list, const char *word)
{
	struct slice item;

	while (list && parse_list_next(&list, &item))
		if (slice_eq(item, slice_str(word)))
			return true;
	return !list;
}

static struct row row_of(const struct cli_option *o)
{
	const char *name = strstr(o->form, "--"), *last = strrchr(o->form, ' ');
	struct row r = {o, .code = (unsigned char)o->form[1], .has_value = last && last[1] != '-'};

	if (name)
		snprintf(r.name, sizeof(r.name), "%.*s", (int)strcspn(name, " "), name);
	return r;
}

static const struct row *find(const struct parser *p, int code)
{
	for (const struct row *r = p->rows; r < p->end; r++)
		if (r->code == code)
			return r;
	return NULL;
}

static void add(struct parser *p, const struct cli_option *o, uint64_t bit)
{
	struct row *r = p->end;

	CHECK(r < p->rows + ROWS_MAX);
	*r = row_of(o);
	r->bit = bit;
	if (find(p, r->code)) {
		CHECK(!bit); /* only a common option gives way */
		return;
	}
	if (r->code == '-')
		r->code = LONG_ONLY + p->long_count;
	else
		msg_add(&p->shorts, "%c%s", r->code, r->has_value ? ":" : "");
	if (r->name[0])
		p->longs[p->long_count++] =
			(struct option){r->name + 2, r->has_value, NULL, r->code};
	p->end++;
}

/* ---- help and completion ---- */

static void describe(const struct row *r, int column)
{
	int at = printf("  %s%s", r->code < LONG_ONLY ? "" : "    ", r->option->form);

	if (at > column)
		printf("\n%*s", column, "");
	else
		printf("%*s", column - at, "  ");
	for (const char *c = r->option->help; *c; c++)
		printf("%c%*s", *c, *c == '\n' ? column : 0, "");
	putchar('\n');
}

static void offer(const struct row *r)
{
	const char *values = r->option->offers ? r->option->offers : r->has_value ? "@none" : "";

	if (r->code < LONG_ONLY)
		printf("-%c %s\n", r->code, values);
	if (r->name[0])
		printf("%s %s\n", r->name, values);
}

static void print_help(const struct cli_line *l, const struct parser *p)
{
	bool completes = getenv("_PAXFS_COMPLETE") != NULL;

	fputs(completes ? "" : l->usage, stdout);
	for (const struct row *r = p->rows; r < p->end; r++) {
		if (r->option->help && completes)
			offer(r);
		else if (r->option->help)
			describe(r, l->column ? l->column : 25);
	}
	if (l->epilog && !completes)
		printf("\n%s", l->epilog);
}

/* ---- errors ---- */

/* The word that held the unknown option -C. getopt stays at a word whose other letters it has yet
 * to look at, and "-100" is three of them. */
static const char *word_of(char *const *argv, int c)
{
	const char *last = argv[optind - 1], *next = argv[optind];

	if (last[0] == '-' && last[1] != '-' && last[strlen(last) - 1] == c)
		return last;
	return next && next[0] == '-' && strchr(next, c) ? next : last;
}

static int unknown_option(const struct cli_line *l, const struct parser *p, const char *word)
{
	size_t len = strcspn(word, "=");
	char *name = mem_must_printf("%.*s", (int)len, word);
	bool is_long = strncmp(name, "--", 2) == 0, ambiguous = false;
	struct suggest s;

	suggest_begin(&s, is_long ? name + 2 : "");
	for (const struct row *r = p->rows; is_long && r < p->end; r++) {
		ambiguous |= strncmp(r->name, name, len) == 0;
		if (r->name[0])
			suggest_try(&s, r->name + 2);
	}
	if (ambiguous)
		cli_usage(l->command, "%s fits several options: write it in full", name);
	else if (s.best)
		cli_usage(l->command, "unknown option %s (did you mean --%s?)", name, s.best);
	else if (l->has_keys)
		cli_usage(l->command,
			  "unknown option %s; if it is a key or a value, put -- before it", word);
	else
		cli_usage(l->command, "unknown option %s", name);
	mem_free(name);
	return CLI_USAGE;
}

static int refuse(const struct cli_line *l, const struct parser *p, char *const *argv)
{
	const struct row *r = find(p, optopt);

	if (l->complaint)
		return cli_error(CLI_USAGE, "%s", l->complaint);
	if (r)
		return cli_usage(l->command, "option %s %s value", r->name,
				 r->has_value ? "needs a" : "takes no");
	return unknown_option(l, p, optopt ? word_of(argv, optopt) : argv[optind - 1]);
}

/* ---- parsing ---- */

static int store(struct cli_line *l, const struct row *r, const char *value)
{
	const struct cli_option *o = r->option;
	int rc = o->once && (l->given & r->bit) ? CLI_BAD_VALUE : CLI_OK;
	uint64_t n = 0;
	struct msg m;

	l->given |= r->bit;
	if ((o->u64 || o->u32 || o->fd) && parse_value(&o->rule, r->name, value, &n, &m) != 0)
		return cli_usage(l->command, "%s", m.text);
	if (o->set)
		*o->set = true;
	if (o->clear)
		*o->clear = false;
	if (o->text)
		*o->text = value;
	if (o->u64)
		*o->u64 = n;
	if (o->u32)
		*o->u32 = (uint32_t)n;
	if (o->fd)
		*o->fd = (int)n;
	if (o->take && rc == CLI_OK)
		rc = o->take(l->command, value, o->to);
	return rc < 0 ? cli_usage(l->command, "%s: bad value \"%s\"", r->name, value) : rc;
}

static bool scan(struct cli_line *l, const struct parser *p, int argc, char **argv)
{
	int c, seen = 1;

	optind = opterr = 0;
	while ((c = getopt_long(argc, argv, p->shorts.text, p->longs, NULL)) != -1) {
		const struct row *r = find(p, c);

		seen = optind;
		if (c == 'h')
			print_help(l, p);
		else if (c == 1 && l->word)
			l->status = l->word(l->command, optarg, l->to);
		else
			l->status = r ? store(l, r, optarg) : refuse(l, p, argv);
		if (c == 'h' || l->status != CLI_OK)
			return false;
	}
	l->dashes = optind > seen;
	if (l->lists && optind == argc - 1 && parse_is_verb(argv[optind], "ls"))
		optind++;
	l->words = argv + optind;
	l->count = argc - optind;
	if (l->count > l->words_max)
		l->status = cli_unexpected(l->command, l->words[l->words_max]);
	return l->status == CLI_OK;
}

bool cli_parse(struct cli_line *l, int argc, char **argv)
{
	static const struct cli_option help = {"-h, --help", .help = "print this summary"};
	struct cli_client_options unused = {0}, *o = l->client ? l->client : &unused;
	const struct cli_option common[] = {
		{"-e, --endpoints A,B,C",
		 "nodes to ask; one is enough (default: $PAXFS_ENDPOINTS,\n"
		 "./run/data, the mount you are in, or your only pin)",
		 .text = &o->endpoints},
		{CLI_TIMEOUT("give up after this time (default 10s; 0: never)", &o->timeout_ns),
		 .set = &o->timeout_given},
		{CLI_OUTPUT("", &o->json)}};
	struct parser p = {.long_count = 0};

	p.end = p.rows;
	l->command = argv[0];
	o->timeout_ns = o->timeout_ns ? o->timeout_ns : CLI_TIMEOUT_NS;
	msg_add(&p.shorts, "%s", l->word ? "-" : l->options_first ? "+" : "");
	for (unsigned i = 0; l->options && l->options[i].form; i++)
		if (allows(l->options[i].commands, l->command))
			add(&p, &l->options[i], 1ull << i);
	for (size_t i = 0; l->client && i < sizeof(common) / sizeof(common[0]); i++)
		add(&p, &common[i], 0);
	add(&p, &help, 0);
	return scan(l, &p, argc, argv);
}

int cli_take_output(const char *command, const char *value, void *json)
{
	static const char *const formats[] = {"text", "json", NULL};
	struct msg m;
	int format = parse_keyword(formats, "--output", value, &m);

	*(bool *)json = format == 1;
	return format < 0 ? cli_usage(command, "%s", m.text) : CLI_OK;
}

const char *cli_take_verb(struct cli_line *l)
{
	if (l->count == 0)
		return "ls";
	l->count--;
	return *l->words++;
}

int cli_check_verb(const struct cli_line *l, const char *verb, const char *typed)
{
	for (unsigned i = 0; l->options[i].form; i++) {
		struct row r = row_of(&l->options[i]);

		if ((l->given >> i & 1) && !allows(r.option->verbs, verb))
			return cli_usage(l->command, "`%s` does not take %s", typed, r.name);
	}
	return CLI_OK;
}
