#include "observe/recording/mapped.h"

#include "observe/topic.h"

static uint64_t get(const json_t *o, const char *field)
{
	return (uint64_t)json_integer_value(json_object_get(o, field));
}

bool mapped_by_another(struct slice vitals, uint64_t instance, uint64_t inode, uint64_t *session)
{
	json_t *answer = topic_parse(vitals);
	const json_t *list = json_object_get(answer, "mapped");
	bool found = false;

	for (size_t i = 0; i < json_array_size(list) && !found; i++) {
		const json_t *m = json_array_get(list, i);

		found = get(m, "inode") == inode && get(m, "instance") != instance;
		if (found)
			*session = get(m, "session");
	}
	json_decref(answer);
	return found;
}
