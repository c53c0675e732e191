#include "tools/cli/host_names.h"

#include <stdatomic.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/thread.h"
#include "net/address.h"

#define PAUSE_S	 2u /* between two lookups */
#define BRIEF_MS 1000u

struct answer { /* the last one for a name */
	struct answer *next;
	char *name, *addresses;
};

static struct {
	atomic_bool running, has_asked_all;
	pthread_mutex_t lock; /* of the rest; never held during a lookup */
	char *named, *numeric;
	bool has_names;
	struct answer *answers;
} names = {.lock = PTHREAD_MUTEX_INITIALIZER};

static struct answer *answer_for(const char *name)
{
	struct answer *a = names.answers;

	while (a && strcmp(a->name, name) != 0)
		a = a->next;
	return a;
}

/* Returns whether any address was new. */
static bool add_all(char **list, const char *more)
{
	char address[ADDRESS_SIZE_MAX];
	bool grown = false;

	while (address_list_next(&more, address))
		grown |= address_list_add(list, address);
	return grown;
}

/* Returns whether the name has gained an address. The first answer of all is no news. */
static bool remember(const char *name, const char *addresses)
{
	struct answer *a;
	bool is_news;

	pthread_mutex_lock(&names.lock);
	a = answer_for(name);
	if (!a) {
		a = mem_must_alloc(sizeof(*a));
		*a = (struct answer){names.answers, mem_must_strdup(name),
				     mem_must_strdup(names.numeric)};
		names.answers = a;
	}
	is_news = a->addresses[0] && add_all(&a->addresses, addresses);
	mem_free(a->addresses);
	a->addresses = mem_must_strdup(addresses);
	pthread_mutex_unlock(&names.lock);
	return is_news;
}

static void *look_up_main(void *named)
{
	char name[ADDRESS_SIZE_MAX], *found;

	for (const char *rest = named; address_list_next(&rest, name);) {
		if (address_is_numeric(name) || address_resolve_all(name, &found, NULL) != 0)
			continue;
		if (remember(name, found))
			log_info(LOG_NAME " now resolves to %s", name, found);
		mem_free(found);
	}
	mem_free(named);
	names.has_asked_all = true;
	sleep(PAUSE_S);
	names.running = false;
	return NULL;
}

static void start_if_due(void)
{
	char *named;

	if (atomic_exchange(&names.running, true))
		return;
	named = mem_must_strdup(names.named);
	if (thread_start("resolver", THREAD_STACK_SIGNAL, look_up_main, named, NULL) != 0) {
		mem_free(named);
		names.running = false;
	}
}

/* The answers come first, because the numbers in a token or key file may be old. */
static char *known_addresses(void)
{
	char name[ADDRESS_SIZE_MAX], *list = mem_must_strdup("");
	const struct answer *a;

	for (const char *rest = names.named; address_list_next(&rest, name);)
		if ((a = answer_for(name)) != NULL)
			add_all(&list, a->addresses);
	for (const char *rest = names.named; address_list_next(&rest, name);)
		if (!answer_for(name))
			add_all(&list, address_is_numeric(name) ? name : names.numeric);
	if (list[0])
		return list;
	mem_free(list);
	return NULL;
}

bool host_names_init(const char *named, const char *numeric)
{
	char name[ADDRESS_SIZE_MAX];
	bool has_names = false;

	for (const char *rest = named; address_list_next(&rest, name);)
		has_names |= !address_is_numeric(name);
	pthread_mutex_lock(&names.lock);
	mem_free(names.named);
	mem_free(names.numeric);
	names.named = mem_must_strdup(named);
	names.numeric = mem_must_strdup(numeric);
	names.has_names = has_names;
	pthread_mutex_unlock(&names.lock);
	return has_names;
}

bool host_names_are_for(const char *numeric)
{
	bool same;

	pthread_mutex_lock(&names.lock);
	same = names.numeric && strcmp(names.numeric, numeric) == 0;
	pthread_mutex_unlock(&names.lock);
	return same;
}

char *host_names_look_up(void)
{
	char *list = NULL;

	pthread_mutex_lock(&names.lock);
	if (names.has_names) {
		start_if_due();
		list = known_addresses();
	}
	pthread_mutex_unlock(&names.lock);
	return list;
}

char *host_names_resolve_briefly(const char *named)
{
	if (!host_names_init(named, ""))
		return mem_must_strdup(named);
	mem_free(host_names_look_up());
	for (unsigned ms = 0; ms < BRIEF_MS && !names.has_asked_all; ms++)
		usleep(1000);
	return host_names_look_up();
}
