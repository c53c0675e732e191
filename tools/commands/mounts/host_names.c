#include "tools/commands/mounts/host_names.h"

#include <stdatomic.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/thread.h"
#include "net/net.h"

#define PAUSE_S 2u /* between two lookups */

static struct {
	char *named, *numeric; /* the thread's, while it runs */
	atomic_bool running;
	_Atomic(char *) news;
	char *latest; /* of the news; a successor opens several clients, and each needs it */
} names;

static void add(char **list, const char *address)
{
	if (*list)
		address_list_add(list, address);
	else
		*list = mem_must_strdup(address);
}

static void *look_up_main(void *unused)
{
	char name[ADDRESS_SIZE_MAX], address[ADDRESS_SIZE_MAX], *found = NULL;
	bool failed = false, changed = false;

	for (const char *rest = names.named; address_list_next(&rest, name);) {
		if (net_resolve(name, address, NULL) != 0) {
			failed = true;
			continue;
		}
		add(&found, address);
		if (address_list_has(names.numeric, address))
			continue;
		log_info(LOG_NAME " now resolves to %s", name, address);
		changed = true;
	}
	for (const char *rest = names.numeric; failed && address_list_next(&rest, address);)
		add(&found, address);
	if (changed) {
		mem_free(names.numeric);
		names.numeric = mem_must_strdup(found);
		found = atomic_exchange(&names.news, found);
	}
	mem_free(found);
	sleep(PAUSE_S);
	names.running = false;
	return unused;
}

void host_names_init(const char *named, const char *numeric)
{
	if (strcmp(named, numeric) == 0)
		return;
	names.named = mem_must_strdup(named);
	names.numeric = mem_must_strdup(numeric);
}

char *host_names_look_up(void)
{
	char *news;

	if (names.named && !atomic_exchange(&names.running, true) &&
	    thread_start("resolver", THREAD_SAME_SIGNALS, look_up_main, NULL, NULL) != 0)
		names.running = false;
	news = atomic_exchange(&names.news, NULL);
	if (news) {
		mem_free(names.latest);
		names.latest = news;
	}
	return names.latest ? mem_must_strdup(names.latest) : NULL;
}
