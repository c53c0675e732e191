/* See parse.h. */
#include "base/parse.h"

#include <stdlib.h>
#include <string.h>

#include "base/env.h"
#include "base/err.h"

#define BLANKS		" \t\r\n\v\f"
#define DIGITS		"0123456789"
#define DURATION_NS_MAX (1000000000 * NS_PER_S) /* a deadline so far away does not overflow */

/* ---- keywords ---- */

static int lower(char c)
{
	return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

static bool same_word(const char *text, size_t len, const char *word)
{
	size_t i = 0;

	while (i < len && lower(text[i]) == lower(word[i]))
		i++;
	return i == len && !word[i];
}

bool parse_is(const char *text, const char *keyword)
{
	return same_word(text, strlen(text), keyword);
}

bool parse_is_verb(const char *text, const char *verb)
{
	static const char *const synonyms[][2] = {
		{"ls", "list"}, {"del", "delete"}, {"rm", "delete"}, {"rm", "del"}, {"rm", "remove"}};

	for (size_t i = 0; i < sizeof(synonyms) / sizeof(synonyms[0]); i++)
		if (strcmp(verb, synonyms[i][0]) == 0 && parse_is(text, synonyms[i][1]))
			return true;
	return parse_is(text, verb);
}

void parse_fold(char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		text[i] = (char)lower(text[i]);
}

int parse_keyword(const char *const *keywords, const char *name, const char *text, struct msg *m)
{
	for (int i = 0; keywords[i]; i++)
		if (parse_is_verb(text, keywords[i]))
			return i;
	msg_set(m, 0, "%s must be %s", name, keywords[0]);
	for (int i = 1; keywords[i]; i++)
		msg_add(m, "%s%s", keywords[i + 1] ? ", " : " or ", keywords[i]);
	msg_add(m, ", not \"%.200s\"", text);
	return ERR_USAGE;
}

/* ---- numbers, sizes and durations ---- */

struct unit {
	uint64_t factor;
	const char *names[4]; /* messages use the first */
};

/* Each table goes from large to small, and ends with the factor 1. */
static const struct unit no_units[] = {{1, {""}}};
static const struct unit size_units[] = {{1ull << 40, {"T", "TB", "TiB", "Ti"}},
					 {1ull << 30, {"G", "GB", "GiB", "Gi"}},
					 {1ull << 20, {"M", "MB", "MiB", "Mi"}},
					 {1ull << 10, {"K", "KB", "KiB", "Ki"}},
					 {1, {"B"}}};
static const struct unit time_units[] = {{604800 * NS_PER_S, {"w"}},
					 {86400 * NS_PER_S, {"d"}},
					 {3600 * NS_PER_S, {"h"}},
					 {60 * NS_PER_S, {"m", "min"}},
					 {NS_PER_S, {"s", "sec"}},
					 {NS_PER_MS, {"ms"}},
					 {NS_PER_US, {"us"}},
					 {1, {"ns"}}};

static const struct {
	const char *noun;
	const struct unit *units;
	uint64_t max;
} kinds[] = {[PARSE_NUMBER] = {"a number", no_units, UINT64_MAX},
	     [PARSE_SIZE] = {"a size", size_units, UINT64_MAX},
	     [PARSE_DURATION] = {"a duration", time_units, DURATION_NS_MAX}};

/* 0: there is no such unit. */
static uint64_t factor_of(const struct unit *u, const char *name, size_t len)
{
	for (;; u++) {
		for (size_t i = 0; i < sizeof(u->names) / sizeof(u->names[0]) && u->names[i]; i++)
			if (same_word(name, len, u->names[i]))
				return u->factor;
		if (u->factor == 1)
			return 0;
	}
}

static const char *skip_blanks(const char *s)
{
	return s + strspn(s, BLANKS);
}

/* In bytes or ns; negative if @text is none. Only a duration may have several terms, as in 1h30m. */
static long double amount_of(enum parse_kind kind, const char *text, uint64_t bare)
{
	const char *at = skip_blanks(text);
	long double sum = 0;

	at += *at == '+';
	for (const char *first = at; at == first || (*at && kind == PARSE_DURATION);) {
		char *end;
		long double number = strtold(at, &end);
		const char *name = skip_blanks(end);
		size_t len = strcspn(name, DIGITS "." BLANKS);
		uint64_t factor = len ? factor_of(kinds[kind].units, name, len) : bare;

		if (end == at || !factor || !(number >= 0) || (!len && (at != first || *name)) ||
		    (kind == PARSE_NUMBER && end != at + strspn(at, DIGITS)))
			return -1;
		sum += number * (long double)factor;
		at = skip_blanks(name + len);
	}
	return *at ? -1 : sum;
}

static void add_amount(struct msg *m, const char *before, const struct unit *u, uint64_t amount)
{
	while (amount % u->factor)
		u++;
	msg_add(m, "%s%llu%s", before, (unsigned long long)(amount / u->factor),
		amount ? u->names[0] : "");
}

int parse_value(const struct parse_rule *r, const char *name, const char *text, uint64_t *out,
		struct msg *m)
{
	uint64_t unit = r->unit ? r->unit : 1, min = r->min * unit;
	uint64_t max = r->max ? r->max * unit : kinds[r->kind].max;
	long double amount = amount_of(r->kind, text, r->kind == PARSE_DURATION ? NS_PER_S : unit);
	bool show_max;

	/* to whole ns: binary fractions make 0.1 s a little more or less than 100 ms */
	if (r->kind == PARSE_DURATION && amount >= 0 && amount <= (long double)DURATION_NS_MAX)
		amount = (long double)(uint64_t)(amount + 0.5L);
	if ((amount >= (long double)min && amount <= (long double)max) ||
	    (r->or_zero && amount == 0)) {
		*out = (uint64_t)(amount / (long double)unit);
		*out += (long double)(*out * unit) < amount;
		return 0;
	}
	show_max = r->max || amount > (long double)max;
	msg_set(m, 0, "%s must be %s%s", name, r->or_zero ? "0 or " : "", kinds[r->kind].noun);
	if (min || show_max)
		add_amount(m, show_max ? " from " : " of at least ", kinds[r->kind].units, min);
	if (show_max)
		add_amount(m, " to ", kinds[r->kind].units, max);
	msg_add(m, ", not \"%.200s\"", text);
	if (r->example)
		msg_add(m, " (example: %s)", r->example);
	return ERR_USAGE;
}

/* ---- lists ---- */

bool parse_list_next(const char **rest, struct slice *item)
{
	const char *at = *rest + strspn(*rest, "," BLANKS);
	size_t len = strcspn(at, "," BLANKS);

	if (memchr(at, '=', len) || strncmp(at, "unix:", strlen("unix:")) == 0)
		len = strcspn(at, ",\n");
	*rest = at + len;
	while (len > 0 && strchr(BLANKS, at[len - 1]))
		len--;
	*item = slice_of(at, len);
	return len > 0;
}

bool parse_list_has_gap(const char *list)
{
	for (;; list++) {
		size_t len = strcspn(list, ",");

		if (strspn(list, BLANKS) == len)
			return true;
		list += len;
		if (!*list)
			return false;
	}
}
