/* Comma-separated lists of addresses. */
#ifndef PAXFS_BASE_ADDRESS_LIST_H
#define PAXFS_BASE_ADDRESS_LIST_H

#include "base/limits.h"

bool address_list_next(const char **rest, char out[ADDRESS_SIZE_MAX]); /* by parse_list_next() */
bool address_list_has(const char *list, const char *address);
bool address_list_overlaps(const char *a, const char *b);
bool address_list_add(char **list, const char *address); /* *@list is owned; false: it has it */

/* What a user has typed, with the default port behind each host that has none. The caller's. */
#define ADDRESS_DEFAULT_PORT "7400"
char *address_with_port(const char *address);
char *address_list_with_ports(const char *list);

#endif
