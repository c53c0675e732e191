/* The command line. A command's table of options drives its parser, --help and completion. */
#ifndef PAXFS_TOOLS_CLI_OPTIONS_H
#define PAXFS_TOOLS_CLI_OPTIONS_H

#include <limits.h>

#include "tools/cli/cli.h"

#define CLI_BAD_VALUE (-1)

/* Returns CLI_OK, an exit code after its own message, or CLI_BAD_VALUE for a general message. */
typedef int cli_take_fn(const char *command, const char *value, void *to);

/* The parser serves every destination that a row has, in the order of these fields. */
struct cli_option {
	const char *form;  /* "-n, --count N", "--count N", "--all" or "-a"; NULL ends the table */
	const char *help;  /* may have several lines; NULL hides the option */
	bool *set, *clear; /* become true and false */
	const char **text; /* points into argv */
	uint64_t *u64;
	uint32_t *u32;
	int *fd;
	struct parse_rule rule; /* for these three numbers */
	cli_take_fn *take;
	void *to;	      /* for `take` */
	bool once;	      /* a second value is an error; otherwise the last one counts */
	const char *offers;   /* completes the value: words, or an @name of completion.bash */
	const char *commands; /* in a shared table, those that have the row: "get ls"; NULL: all */
	const char *verbs;    /* the subcommands that take it, for cli_check_verb(); NULL: all */
};

/* The contents of rows that many commands have. */
#define CLI_TIMEOUT(help, ns)                                                                      \
	"-t, --timeout TIME", help, .u64 = (ns), .rule = {PARSE_DURATION, .example = "30s"}
#define CLI_OUTPUT(when, json)                                                                     \
	"-o, --output FORMAT", when "text (default) or json", .take = cli_take_output,             \
							      .to = (json), .offers = "text json"
int cli_take_output(const char *command, const char *value, void *json);

struct cli_line {
	const char *usage;		  /* --help prints it before the options */
	const struct cli_option *options; /* may be NULL; the parser adds --help */
	/* Adds -e, -t and -o, unless the table has these letters. Sets a timeout if there is none.
	 */
	struct cli_client_options *client;
	const char *epilog;    /* --help prints it after the options; may be NULL */
	int column;	       /* where --help describes the options; 0 means 25 */
	int words_max;	       /* operands; INT_MAX if the command checks them itself */
	bool lists;	       /* a lone `ls` counts as no operand */
	bool has_keys;	       /* operands may well begin with a dash: errors mention -- */
	bool options_first;    /* the first operand ends the options */
	const char *complaint; /* replaces the messages about unknown and incomplete options */
	cli_take_fn *word;     /* takes each operand before "--" in its turn; may be NULL */
	void *to;	       /* for `word` */

	/* results */
	const char *command;
	char **words; /* the operands, in argv */
	int count;
	bool dashes;	/* with `word`: the line has "--" */
	uint64_t given; /* a bit for each row of `options` */
	int status;
};

/* argv[0] names the command. false: it has printed help or an error; exit with l->status. */
bool cli_parse(struct cli_line *l, int argc, char **argv);
const char *cli_take_verb(struct cli_line *l); /* removes the first operand; without one, "ls" */
/* CLI_USAGE, with a message about @typed, if the line has an option that @verb does not take. */
int cli_check_verb(const struct cli_line *l, const char *verb, const char *typed);

#endif
