/* "did you mean": which of the known words a mistyped one stands for. */
#ifndef PAXFS_TOOLS_CLI_SUGGEST_H
#define PAXFS_TOOLS_CLI_SUGGEST_H

struct suggest {
	const char *word;
	const char *best; /* NULL: none is near */
	unsigned distance;
};

/* @known is borrowed as long as @s is used. */
void suggest_begin(struct suggest *s, const char *word);
void suggest_try(struct suggest *s, const char *known);

#endif
