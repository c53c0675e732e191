#include "mount/mount_checked.h"

#include <string.h>

#include "base/check.h"
#include "base/random.h"
#include "base/u64.h"

#define NO_PERIOD    0u		/* the table may have lost earlier answers */
#define AFTER_CHANGE UINT64_MAX /* no call can rely on an earlier answer */

static uint64_t mix(uint64_t hash, uint64_t word)
{
	hash ^= word;
	return splitmix64(&hash);
}

uint64_t mount__checked_key(const struct mount_checked *c, uint64_t dir, const char *name)
{
	uint64_t hash = mix(c->seed, dir);

	for (size_t at = 0, len = strlen(name); at < len; at += sizeof(hash)) {
		uint64_t word = 0;

		memcpy(&word, name + at, u64_min(len - at, sizeof(word)));
		hash = mix(hash, word);
	}
	return hash;
}

static uint64_t key_of_thread(const struct mount_checked *c, uint64_t period, uint32_t thread)
{
	return mix(mix(~c->seed, period), thread);
}

/* CHECKED_WAYS: the key is absent. */
static unsigned way_of(const struct mount_checked *c, uint64_t key)
{
	unsigned way = 0;

	while (way < CHECKED_WAYS && c->sets[key % CHECKED_SETS][way].key != key)
		way++;
	return way;
}

/* Finds or adds the entry. The next call may move it. */
static struct checked_entry *use(struct mount_checked *c, uint64_t key)
{
	struct checked_entry *set = c->sets[key % CHECKED_SETS];
	unsigned way = way_of(c, key);
	struct checked_entry e = way < CHECKED_WAYS ? set[way] : (struct checked_entry){.key = key};

	memmove(set + 1, set, u64_min(way, CHECKED_WAYS - 1) * sizeof(e));
	*set = e;
	return set;
}

void mount__checked_note(struct mount_checked *c, uint64_t key, uint32_t thread, uint64_t tag)
{
	struct checked_entry *e = use(c, key);
	bool is_first = e->period == AFTER_CHANGE;
	uint64_t period;

	if (is_first || e->period == NO_PERIOD || e->tag != tag)
		e->period = ++c->last_period;
	e->tag = tag;
	period = e->period;
	CHECK(period != NO_PERIOD && period <= c->last_period);
	if (tag && is_first)
		(void)use(c, key_of_thread(c, period, 0));
	if (tag && thread)
		(void)use(c, key_of_thread(c, period, thread));
}

uint64_t mount__checked_take(struct mount_checked *c, uint64_t key, uint32_t thread)
{
	struct checked_entry *e = use(c, key);
	uint64_t tag = way_of(c, key_of_thread(c, e->period, thread)) < CHECKED_WAYS ? e->tag : 0;

	CHECK(e->tag == 0 || (e->period != NO_PERIOD && e->period != AFTER_CHANGE));
	*e = (struct checked_entry){.key = key, .period = AFTER_CHANGE};
	return tag;
}
