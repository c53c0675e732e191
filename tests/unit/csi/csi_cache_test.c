/* The controller's copy of a list. This file takes the place of the API server. */
#include <string.h>

#include "base/err.h"
#include "base/logger.h"
#include "csi/controller/kube_cache.h"
#include "csi/controller/kube_object.h"
#include "tests/lib/check.h"
#include "tests/lib/wrap.h"

#define LIST "list=;list=a%2Bb;"

static struct kube_cache cache;
static struct msg asked; /* the requests, with the value of each one's last parameter */
static int second_page_error, watch_error;

int kube_request(UNUSED const struct kube_api *api, UNUSED const char *method, const char *path,
		 UNUSED json_t *body, json_t **answer, UNUSED struct msg *m)
{
	bool second = strrchr(path, '=')[1];

	CHECK_CONTAINS(path, "limit=");
	msg_add(&asked, "list%s;", strrchr(path, '='));
	if (second && second_page_error)
		return second_page_error;
	*answer = json_pack("{s:{s:s, s:s}, s:[{s:s}]}", "metadata", "resourceVersion", "7", "continue",
			    second ? "" : "a+b", "items", "name", second ? "b" : "a");
	return 0;
}

int kube_stream_open(UNUSED const struct kube_api *api, const char *path, struct kube_stream *s,
		     UNUSED struct msg *m)
{
	msg_add(&asked, "watch%s;", strrchr(path, '='));
	*s = (struct kube_stream){0};
	return 0;
}

int kube_stream_close(UNUSED const struct kube_api *api, struct kube_stream *s, UNUSED struct msg *m)
{
	buf_release(&s->text);
	return s->ended ? watch_error : 0;
}

static void receive(const char *type, const char *name, int version)
{
	struct msg line;

	msg_set(&line, 0,
		"{\"type\":\"%s\",\"object\":{\"name\":\"%s\",\"metadata\":"
		"{\"resourceVersion\":\"%d\"}}}\n", type, name, version);
	buf_add_slice(&cache.watch.text, slice_str(line.text));
}

static void end_watch(int err)
{
	cache.watch.ended = true;
	watch_error = err;
}

/* The requests, and then the objects or "failed". */
static const char *update(void)
{
	const char *name;
	json_t *object;

	asked.text[0] = '\0';
	if (kube_cache_update(&cache, NULL, NULL) != 0) {
		msg_add(&asked, "failed");
		return asked.text;
	}
	json_object_foreach(cache.objects, name, object)
		msg_add(&asked, "%s%s", name, kube_text(object, "metadata.resourceVersion"));
	return asked.text;
}

static void listed(void)
{
	logger_set_level(LOG_ERROR_);
	cache = (struct kube_cache){.path = "/things", .key = "name"};
	CHECK_STR_EQ(update(), LIST "watch=7;ab");
}

static void teardown(void)
{
	json_decref(cache.objects);
	buf_release(&cache.watch.text);
}

static void changes_need_no_request(void)
{
	CHECK_STR_EQ(update(), "ab");
	receive("DELETED", "a", 8);
	receive("MODIFIED", "b", 9);
	receive("ADDED", "c", 10);
	cache.watch.text.len -= 2;
	CHECK_STR_EQ(update(), "b9");
	buf_add(&cache.watch.text, "}\n", 2);
	CHECK_STR_EQ(update(), "b9c10");
}

static void a_watch_resumes_after_its_last_whole_event(void)
{
	receive("BOOKMARK", "", 20);
	end_watch(0);
	CHECK_STR_EQ(update(), "watch=20;ab");
	receive("ADDED", "c", 21);
	cache.watch.text.len -= 2;
	end_watch(ERR_UNREACHABLE);
	CHECK_STR_EQ(update(), "watch=20;failed");
	CHECK_STR_EQ(update(), "ab");
}

static void a_gap_needs_a_whole_list(void)
{
	receive("ADDED", "c", 8);
	receive("ERROR", "", 9);
	receive("ADDED", "d", 10);
	second_page_error = ERR_IO;
	CHECK_STR_EQ(update(), LIST "failed");
	second_page_error = 0;
	CHECK_STR_EQ(update(), LIST "watch=7;ab");
	end_watch(ERR_IO);
	CHECK_STR_EQ(update(), LIST "watch=7;ab");
}

static void an_account_that_may_not_watch_lists(void)
{
	end_watch(ERR_ACCESS);
	CHECK_STR_EQ(update(), LIST "ab");
	CHECK_STR_EQ(update(), LIST "ab");
	cache.forbidden_until_ns = 0;
	CHECK_STR_EQ(update(), LIST "watch=7;ab");
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(listed, teardown, changes_need_no_request),
	CHECK_TEST_WITH(listed, teardown, a_watch_resumes_after_its_last_whole_event),
	CHECK_TEST_WITH(listed, teardown, a_gap_needs_a_whole_list),
	CHECK_TEST_WITH(listed, teardown, an_account_that_may_not_watch_lists),
};
CHECK_MAIN(tests)
