#include "base/address_list.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/parse.h"

bool address_list_next(const char **rest, char out[ADDRESS_SIZE_MAX])
{
	struct slice item;
	bool found = parse_list_next(rest, &item);

	snprintf(out, ADDRESS_SIZE_MAX, "%.*s", (int)item.len, (const char *)item.p);
	return found;
}

bool address_list_has(const char *list, const char *address)
{
	struct slice item;

	while (parse_list_next(&list, &item))
		if (slice_eq(item, slice_str(address)))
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

/* A lone number is no host, although the resolver would take it for one. */
char *address_with_port(const char *address)
{
	bool is_host = address[0] == '['
			       ? address[strlen(address) - 1] == ']'
			       : !strpbrk(address, ":/") && address[strspn(address, "0123456789")];

	return mem_must_printf("%s%s", address, is_host ? ":" ADDRESS_DEFAULT_PORT : "");
}

char *address_list_with_ports(const char *list)
{
	char *all = mem_must_strdup("");
	struct slice item;

	while (parse_list_next(&list, &item)) {
		char *typed = mem_must_printf("%.*s", (int)item.len, (const char *)item.p);
		char *address = address_with_port(typed), *shorter = all;

		all = mem_must_printf("%s%s%s", shorter, shorter[0] ? "," : "", address);
		mem_free(shorter);
		mem_free(address);
		mem_free(typed);
	}
	return all;
}
