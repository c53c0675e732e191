/* The steps of the Kubernetes controller, and what follows when any of them fails. This file takes the
 * place of the API server and of `paxfs`. Both write each call to standard error. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "csi/controller/decide.h"
#include "csi/controller/kube_api.h"
#include "csi/csi_command.h"
#include "tests/lib/check.h"
#include "tests/lib/forked.h"
#include "tests/lib/wrap.h"

#define UID	"0a1b2c3d-0000-4000-8000-000000000001"
#define PATH	" -- /k/pvc-" UID "\n"
#define CLASSES "/apis/storage.k8s.io/v1/storageclasses"
#define CLAIMS	"/api/v1/persistentvolumeclaims"
#define VOLUMES "/api/v1/persistentvolumes"
#define CLAIM	"/api/v1/namespaces/s/persistentvolumeclaims/n"
#define VOLUME	VOLUMES "/pvc-" UID

#define LISTED	      "{'resourceVersion':'listed'}"
#define GET_CLAIM     "GET " CLAIM "\n"
#define POST_VOLUME   "POST " VOLUMES "\n"
#define CREATE	      "paxfs volume create --parents --quota=1000000" PATH
#define SET_QUOTA(mb) "paxfs volume set --no-shrink --quota=" #mb "000000" PATH
#define ANNOTATE      "PATCH " VOLUME "\n"
#define GROW(url, part, mb)                                                                        \
	"PATCH " url " {'metadata':" LISTED ",'" part "':{'capacity':{'storage':'" #mb "M'}}}\n"
#define DELETE	     "DELETE " VOLUME " {'preconditions':" LISTED "}\n"
#define REMOVE_FILES "paxfs volume rm --recursive --missing-ok -ojson" PATH
#define FINALIZERS(version, list)                                                                  \
	"PATCH " VOLUME " {'metadata':{'resourceVersion':'" version "','finalizers':[" list "]}}\n"
#define RETAIN	   "{'spec': {'persistentVolumeReclaimPolicy': 'Retain'}}"
#define STEPS(...) ((const char *const[]){__VA_ARGS__, NULL})

static const struct csi_config config = {.name = "paxfs.csi", .prefix = "/k"};
static const int errors[] = {ERR_CONFLICT, ERR_NOT_FOUND, ERR_IO, ERR_UNREACHABLE, 0};

static struct world {
	json_t *class, *claim, *volume;
	const char *after_list; /* a patch that only later answers show */
	const char *failing;	/* the lines of the calls that fail */
	int err;
	unsigned round, rounds;
	bool slow_removal; /* it never ends, and the last round finds the policy Retain */
	int removing[2];   /* a pipe */
} world;

static void replace(char *text, char from, char to)
{
	while ((text = strchr(text, from)) != NULL)
		*text = to;
}

/* @patch is JSON with single quotes. */
static json_t *change(json_t *object, const char *patch)
{
	struct msg text;
	json_t *parsed;

	msg_set(&text, 0, "%s", patch);
	replace(text.text, '\'', '"');
	parsed = json_loads(text.text, 0, NULL);
	CHECK(json_object_update_recursive(object, parsed) == 0);
	json_decref(parsed);
	return object;
}

/* ---- the fakes ---- */

static int outcome(struct msg *line, struct msg *m)
{
	msg_add(line, "\n");
	replace(line->text, '"', '\'');
	(void)fputs(line->text, stderr);
	return strstr(world.failing, line->text) ? msg_set(m, world.err, "refused") : 0;
}

static void begin_round(void)
{
	int status;
	char byte;

	if (world.round++ == world.rounds) {
		while (wait(&status) > 0)
			(void)fputs(status ? "a deletion was killed\n" : "", stderr);
		_exit(0);
	}
	if (world.slow_removal && world.round == world.rounds) {
		CHECK(read(world.removing[0], &byte, 1) == 1);
		change(world.volume, RETAIN);
	}
}

static int list(const char *path, json_t **answer, struct msg *m)
{
	json_t *item = strstr(path, CLAIMS) ? world.claim : world.volume;

	if (strstr(path, CLASSES)) {
		begin_round();
		item = world.class;
	}
	if (world.failing[0] && strstr(path, world.failing))
		return msg_set(m, world.err, "refused");
	*answer = json_pack("{s:[O*]}", "items", item);
	return 0;
}

int kube_api_open(UNUSED struct kube_api *api, UNUSED const struct csi_config *c, UNUSED struct msg *m)
{
	return 0;
}

/* Without a watch, each round lists. */
int kube_stream_open(UNUSED const struct kube_api *api, UNUSED const char *path,
		     UNUSED struct kube_stream *s, UNUSED struct msg *m)
{
	return ERR_IO;
}

int kube_stream_close(UNUSED const struct kube_api *api, UNUSED struct kube_stream *s,
		      UNUSED struct msg *m)
{
	abort();
}

void kube_api_wait(UNUSED const struct kube_api *api, UNUSED uint64_t ms)
{
}

int kube_request(UNUSED const struct kube_api *api, const char *method, const char *path,
		 json_t *body, json_t **answer, struct msg *m)
{
	json_t *object = strcmp(method, "POST") == 0 ? body : body ? world.volume : world.claim;
	char text[MSG_SIZE] = " ";
	struct msg line;
	int err;

	if (!body && strcmp(path, CLAIM) != 0)
		return list(path, answer, m);
	CHECK(json_dumpb(body, text + 1, sizeof(text) - 2, JSON_COMPACT) > 0 || !body);
	if (strstr(path, "/events"))
		msg_set(&line, 0, "%s", kube_text(body, "reason"));
	else
		msg_set(&line, 0, "%s %s%s", method, path, strstr(text, "resourceVersion") ? text : "");
	err = outcome(&line, m);
	if (!err && answer)
		*answer = change(json_deep_copy(object), world.after_list);
	json_decref(body);
	return err;
}

WRAP(int, csi_command, UNUSED const struct csi_config *c, const char *const *args,
     UNUSED unsigned timeout_s, struct msg *m)
{
	struct msg line = {"paxfs"};
	int err;

	while (*args)
		msg_add(&line, " %s", *args++);
	err = outcome(&line, m);
	if (world.slow_removal && write(world.removing[1], "", 1) == 1)
		pause();
	return err == ERR_IO ? 1 : err; /* an exit status, or none */
}

static void control(UNUSED void *ctx)
{
	alarm(30);
	CHECK(setenv("PAXFS_CACHE_DIR", "", 1) == 0);
	logger_set_level(LOG_ERROR_);
	CHECK(pipe(world.removing) == 0);
	_exit(-csi_controller_run(&config, NULL));
}

/* Runs the controller. The objects stay as they are, because it has a process of its own. */
static const char *calls(const char *failing, int err)
{
	static char text[4096];

	world.failing = failing;
	world.err = err;
	CHECK_INT_EQ(forked(control, NULL, text, sizeof(text)), 0);
	return text;
}

/* ---- the objects ---- */

static void pending(void)
{
	world = (struct world){.rounds = 1, .after_list = "{'metadata': {'resourceVersion': 'new'}}"};
	world.class = change(json_object(), "{'metadata': {'name': 'c'}, 'provisioner': 'paxfs.csi', "
					    "'reclaimPolicy': 'Delete'}");
	world.claim = change(
		json_object(),
		"{'metadata': {'name': 'n', 'namespace': 's', 'uid': '" UID "', 'annotations': "
		"{'volume.kubernetes.io/storage-provisioner': 'paxfs.csi'}}, "
		"'spec': {'storageClassName': 'c', 'resources': {'requests': {'storage': '1M'}}}}");
	change(world.claim, "{'metadata': " LISTED "}");
}

static void provisioned(void)
{
	struct kube_objects all = {0};

	pending();
	all.classes = json_pack("{s:O}", "c", world.class);
	world.volume = change(decide_new_volume(&config, &all, world.claim), "{'metadata': " LISTED "}");
	json_decref(all.classes);
}

static void bound(void)
{
	provisioned();
	change(world.volume, "{'status': {'phase': 'Bound'}, 'metadata': {'annotations': "
			     "{'" DECIDE_CREATED "': 'once'}, "
			     "'finalizers': ['" DECIDE_FINALIZER "', 'other']}}");
	change(world.claim,
	       "{'spec': {'volumeName': 'pvc-" UID "'}, 'status': {'capacity': {'storage': '1M'}}}");
}

static void released(void)
{
	bound();
	change(world.volume, "{'status': {'phase': 'Released'}}");
}

static void teardown(void)
{
	json_decref(world.class);
	json_decref(world.claim);
	json_decref(world.volume);
}

/* ---- tests ---- */

/* No step follows a failed one. The user gets the @event, unless the object has changed or gone.
 * @rest follows if all @steps succeed. */
static void check_steps(const char *const *steps, const char *rest, const char *event)
{
	struct msg done = {""}, expected;

	for (const char *const *url = STEPS(CLASSES, CLAIMS, VOLUMES); *url; url++)
		CHECK_STR_EQ(calls(*url, ERR_IO), "");
	for (; *steps; steps++) {
		msg_add(&done, "%s", *steps);
		for (const int *err = errors; *err; err++) {
			bool outdated = (*err == ERR_CONFLICT || *err == ERR_NOT_FOUND) &&
					strncmp(*steps, "paxfs", 5) != 0;

			msg_set(&expected, 0, "%s%s", done.text, outdated ? "" : event);
			CHECK_STR_EQ(calls(*steps, *err), expected.text);
		}
	}
	msg_add(&done, "%s", rest);
	CHECK_STR_EQ(calls("", 0), done.text);
}

static void the_object_comes_before_its_directory(void)
{
	check_steps(STEPS(GET_CLAIM, POST_VOLUME), CREATE ANNOTATE, "ProvisioningFailed\n");
	world.after_list = "{'metadata': {'deletionTimestamp': 'now'}}";
	CHECK_STR_EQ(calls("", 0), GET_CLAIM);
}

static void only_an_existing_directory_is_annotated(void)
{
	CHECK_STR_EQ(calls(CREATE, ERR_IO), CREATE SET_QUOTA(1) ANNOTATE);
	CHECK_STR_EQ(calls(CREATE SET_QUOTA(1), ERR_IO), CREATE SET_QUOTA(1) "ProvisioningFailed\n");
}

static void only_a_new_directory_without_an_object_is_removed(void)
{
	CHECK_STR_EQ(calls(ANNOTATE, ERR_NOT_FOUND),
		     CREATE ANNOTATE "paxfs volume rm --missing-ok" PATH);
	CHECK_STR_EQ(calls(ANNOTATE, ERR_CONFLICT), CREATE ANNOTATE);
	CHECK_STR_EQ(calls(ANNOTATE, ERR_IO), CREATE ANNOTATE "ProvisioningFailed\n");
	CHECK_STR_EQ(calls(CREATE ANNOTATE, ERR_NOT_FOUND), CREATE SET_QUOTA(1) ANNOTATE);
}

static void the_quota_grows_before_the_objects(void)
{
	CHECK_STR_EQ(calls("", 0), "");
	change(world.claim, "{'spec': {'resources': {'requests': {'storage': '2M'}}}}");
	check_steps(STEPS(SET_QUOTA(2), GROW(VOLUME, "spec", 2), GROW(CLAIM "/status", "status", 2)),
		    "", "VolumeResizeFailed\n");
	change(world.volume, "{'spec': {'capacity': {'storage': '3M'}}}");
	CHECK_STR_EQ(calls("", 0),
		     SET_QUOTA(3) GROW(VOLUME, "spec", 3) GROW(CLAIM "/status", "status", 3));
}

static void files_go_between_the_delete_and_the_finalizer(void)
{
	check_steps(STEPS(DELETE, REMOVE_FILES, FINALIZERS("new", "'other'")), "",
		    "VolumeFailedDelete\n");
}

static void a_missing_finalizer_comes_first(void)
{
	change(world.volume, "{'metadata': {'finalizers': ['other']}}");
	check_steps(STEPS(FINALIZERS("listed", "'" DECIDE_FINALIZER "','other'")), "",
		    "VolumeFailedDelete\n");
}

static void foreign_files_stay(void)
{
	change(world.volume, "{'spec': {'csi': {'volumeHandle': '/home'}}}");
	CHECK_STR_EQ(calls("", 0), "VolumeFailedDelete\n");
	change(world.volume, "{'metadata': {'deletionTimestamp': 'now'}}");
	check_steps(STEPS(FINALIZERS("listed", "'other'")), "", "VolumeFailedDelete\n");
}

static void one_deletion_runs_until_the_policy_changes(void)
{
	world.slow_removal = true;
	world.rounds = 3;
	CHECK_STR_EQ(calls("", 0), DELETE REMOVE_FILES "a deletion was killed\n");
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(pending, teardown, the_object_comes_before_its_directory),
	CHECK_TEST_WITH(provisioned, teardown, only_an_existing_directory_is_annotated),
	CHECK_TEST_WITH(provisioned, teardown, only_a_new_directory_without_an_object_is_removed),
	CHECK_TEST_WITH(bound, teardown, the_quota_grows_before_the_objects),
	CHECK_TEST_WITH(released, teardown, files_go_between_the_delete_and_the_finalizer),
	CHECK_TEST_WITH(released, teardown, a_missing_finalizer_comes_first),
	CHECK_TEST_WITH(released, teardown, foreign_files_stay),
	CHECK_TEST_WITH(released, teardown, one_deletion_runs_until_the_policy_changes),
};
CHECK_MAIN(tests)
