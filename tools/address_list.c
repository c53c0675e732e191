#include "tools/address_list.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"

bool address_list_next(const char **rest, char out[ADDRESS_SIZE_MAX])
{
	const char *item = *rest + strspn(*rest, ", \t\r\n");
	size_t len = strcspn(item, ",\t\r\n");

	*rest = item + len;
	while (len > 0 && item[len - 1] == ' ')
		len--;
	snprintf(out, ADDRESS_SIZE_MAX, "%.*s", (int)len, item);
	return len > 0;
}

bool address_list_has(const char *list, const char *address)
{
	size_t len = strlen(address);

	for (const char *p = list; len && (p = strstr(p, address)) != NULL; p++)
		if ((p == list || p[-1] == ',') && (p[len] == ',' || p[len] == '\0'))
			return true;
	return false;
}

bool address_list_overlaps(const char *a, const char *b)
{
	char address[ADDRESS_SIZE_MAX];

	while (address_list_next(&a, address))
		if (address_list_has(b, address))
			return true;
	return false;
}

bool address_list_add(char **list, const char *address)
{
	char *shorter = *list;

	if (address_list_has(shorter, address))
		return false;
	*list = mem_must_printf("%s%s%s", shorter, shorter[0] ? "," : "", address);
	mem_free(shorter);
	return true;
}
