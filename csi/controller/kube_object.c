#include "csi/controller/kube_object.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define BYTES_MAX (1ull << 60)
#define DEPTH_MAX 32

json_t *kube_parse(char *text, size_t len)
{
	bool quoted = false, escaped = false;
	long depth = 0;

	for (size_t i = 0; i < len; i++) {
		char c = text[i];

		if (escaped && len - i >= 5 && memcmp(text + i, "u0000", 5) == 0)
			text[i + 4] = '1';
		depth -= !quoted && (c == '}' || c == ']');
		if (depth > DEPTH_MAX)
			text[i] = ' ';
		depth += !quoted && (c == '{' || c == '[');
		quoted ^= c == '"' && !escaped;
		escaped = c == '\\' && !escaped;
	}
	return json_loadb(text, len, 0, NULL);
}

json_t *kube_member(json_t *object, const char *path)
{
	for (size_t len; *path; path += len + (path[len] == '.')) {
		len = strcspn(path, ".");
		object = json_object_getn(object, path, len);
	}
	return json_is_null(object) ? NULL : object;
}

const char *kube_text(json_t *object, const char *path)
{
	const char *text = json_string_value(kube_member(object, path));

	return text ? text : "";
}

/* Adds the suffix's powers of ten and of two. */
static bool read_suffix(const char *s, long *tens, long *twos)
{
	static const char decimal[] = "num kMGTPE", binary[] = "KMGTPE";
	const char *d = strchr(decimal, *s), *b = strchr(binary, *s);
	char *end = NULL;

	if (!*s)
		return true;
	if (d && *s != ' ' && !s[1])
		*tens += 3 * (d - decimal) - 9;
	else if (b && strcmp(s + 1, "i") == 0)
		*twos += 10 * (b - binary + 1);
	else if ((*s == 'e' || *s == 'E') && s[1] && strlen(s) <= 4)
		*tens += strtol(s + 1, &end, 10);
	else
		return false;
	return !end || !*end;
}

uint64_t kube_bytes(const char *quantity)
{
	__extension__ unsigned __int128 n = 0;
	const char *s = quantity + (*quantity == '+');
	long tens = 0, twos = 0;
	bool fraction = false;

	for (; n <= UINT64_MAX && (isdigit((unsigned char)*s) || (*s == '.' && !fraction)); s++) {
		tens -= fraction;
		if (*s == '.')
			fraction = true;
		else
			n = n * 10 + (unsigned)(*s - '0');
	}
	if (!read_suffix(s, &tens, &twos))
		return 0;
	for (n <<= twos; tens < 0; tens++)
		n = (n + 9) / 10;
	for (; tens > 0 && n <= BYTES_MAX; tens--)
		n *= 10;
	return n <= BYTES_MAX ? (uint64_t)n : 0;
}
