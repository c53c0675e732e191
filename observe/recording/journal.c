#include "observe/recording/journal.h"

#include <time.h>

struct head { /* before each text */
	uint32_t at_s, len;
};

uint64_t journal_now_s(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64_t)now.tv_sec;
}

static size_t before_wrap(uint64_t at, size_t len)
{
	size_t room = JOURNAL_SIZE - at % JOURNAL_SIZE;

	return len < room ? len : room;
}

static void put(struct journal *j, const void *from, size_t len)
{
	size_t part = before_wrap(j->end, len);

	memcpy(j->bytes + j->end % JOURNAL_SIZE, from, part);
	memcpy(j->bytes, (const uint8_t *)from + part, len - part);
	j->end += len;
}

static void get(const struct journal *j, uint64_t at, void *to, size_t len)
{
	size_t part = before_wrap(at, len);

	memcpy(to, j->bytes + at % JOURNAL_SIZE, part);
	memcpy((uint8_t *)to + part, j->bytes, len - part);
}

void journal_add(struct journal *j, uint64_t now_s, struct slice text)
{
	size_t most = JOURNAL_SIZE - sizeof(struct head);
	struct head old, head = {(uint32_t)now_s, (uint32_t)(text.len < most ? text.len : most)};

	if (text.len == 0)
		return;
	pthread_mutex_lock(&j->lock);
	while (j->end - j->first + head.len > most) {
		get(j, j->first, &old, sizeof(old));
		j->first += sizeof(old) + old.len;
		j->lack_until_s = (uint64_t)old.at_s + JOURNAL_SPAN_S;
	}
	put(j, &head, sizeof(head));
	put(j, text.p, head.len);
	pthread_mutex_unlock(&j->lock);
}

void journal_read(struct journal *j, uint64_t now_s, struct buf *out)
{
	struct head head = {0};

	pthread_mutex_lock(&j->lock);
	if (now_s < j->lack_until_s)
		buf_add_slice(out, slice_str("(earlier lines of this hour did not fit in memory)\n"));
	for (uint64_t at = j->first; at < j->end; at += sizeof(head) + head.len) {
		get(j, at, &head, sizeof(head));
		if ((uint64_t)head.at_s + JOURNAL_SPAN_S <= now_s || buf_reserve(out, head.len) != 0)
			continue;
		get(j, at + sizeof(head), out->data + out->len, head.len);
		out->len += head.len;
	}
	pthread_mutex_unlock(&j->lock);
}
