#include "tools/cli/suggest.h"

#include <string.h>

#define WORD_MAX 24u

static unsigned least(unsigned a, unsigned b)
{
	return a < b ? a : b;
}

/* How many letters are wrong, missing, too many, or exchanged with their neighbour (optimal string
 * alignment). */
static unsigned distance(const char *a, const char *b)
{
	unsigned d[WORD_MAX + 1][WORD_MAX + 1];
	unsigned n = (unsigned)strlen(a), m = (unsigned)strlen(b);

	if (n > WORD_MAX || m > WORD_MAX)
		return WORD_MAX;
	for (unsigned i = 0; i <= n; i++)
		d[i][0] = i;
	for (unsigned j = 0; j <= m; j++)
		d[0][j] = j;
	for (unsigned i = 1; i <= n; i++) {
		for (unsigned j = 1; j <= m; j++) {
			d[i][j] = least(d[i - 1][j] + 1, d[i][j - 1] + 1);
			d[i][j] = least(d[i][j], d[i - 1][j - 1] + (a[i - 1] != b[j - 1]));
			if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
				d[i][j] = least(d[i][j], d[i - 2][j - 2] + 1);
		}
	}
	return d[n][m];
}

void suggest_begin(struct suggest *s, const char *word)
{
	/* one letter in three may be wrong, but two at most, and not the only ones */
	unsigned most = (unsigned)(strlen(word) + 1) / 3;

	*s = (struct suggest){.word = word, .distance = least(most, 2) + 1};
}

void suggest_try(struct suggest *s, const char *known)
{
	unsigned d = distance(s->word, known);

	if (d < s->distance) {
		s->distance = d;
		s->best = known;
	}
}
