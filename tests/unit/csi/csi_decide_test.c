/* The decisions of the Kubernetes controller. */
#include <string.h>

#include "base/mem.h"
#include "csi/controller/decide.h"
#include "tests/lib/check.h"

#define UID   "0a1b2c3d-0000-4000-8000-000000000001"
#define OTHER "0a1b2c3d-0000-4000-8000-000000000002"
#define PATH  "/k/pvc-" UID

#define SPEC(text)	 "{'spec': {" text "}}"
#define METADATA(text)	 "{'metadata': {" text "}}"
#define ANNOTATION(text) METADATA("'annotations': {" text "}")
#define PHASE(text)	 "{'status': {'phase': '" text "'}}"
#define HANDLE(text)	 SPEC("'csi': {'volumeHandle': '" text "'}")
#define SIZE(text)	 SPEC("'resources': {'requests': {'storage': '" text "'}}")
#define RETAIN		 SPEC("'persistentVolumeReclaimPolicy': 'Retain'")
#define ENDING		 METADATA("'deletionTimestamp': 'now'")

static const struct csi_config config = {.name = "paxfs.csi", .prefix = "/k", .config_map = "home/map"};
static struct kube_objects all;
static json_t *claim, *volume;
static struct msg why;

/* @patch is JSON with single quotes. */
static json_t *change(json_t *object, const char *patch)
{
	char *text = mem_must_strdup(patch);
	json_t *parsed;

	for (char *c = text; *c; c++)
		if (*c == '\'')
			*c = '"';
	parsed = kube_parse(text, strlen(text));
	CHECK_OK(json_object_update_recursive(object, parsed));
	json_decref(parsed);
	mem_free(text);
	return object;
}

static void begin_pending(void)
{
	json_decref(all.classes);
	json_decref(all.volumes);
	json_decref(claim);
	all.volumes = json_object();
	all.classes = change(json_object(),
			     "{'c': {'metadata': {'name': 'c'}, 'provisioner': 'paxfs.csi', "
			     "'reclaimPolicy': 'Delete', 'mountOptions': ['cache=fsync']}, "
			     "'foreign': {'provisioner': 'nfs'}, "
			     "'odd': {'provisioner': 'paxfs.csi', 'parameters': {'a': 'b'}}}");
	claim = change(json_object(), METADATA("'name': 'n', 'namespace': 's', 'uid': '" UID "'"));
	change(claim, ANNOTATION("'volume.kubernetes.io/storage-provisioner': 'paxfs.csi'"));
	change(change(claim, SPEC("'storageClassName': 'c'")), SIZE("1G"));
}

static void begin_provisioned(void)
{
	begin_pending();
	volume = decide_new_volume(&config, &all, claim);
	CHECK_OK(json_object_set_new(all.volumes, "pvc-" UID, volume));
}

static void begin_bound(void)
{
	begin_provisioned();
	change(change(volume, PHASE("Bound")), ANNOTATION("'" DECIDE_CREATED "': 'once'"));
	change(claim, SPEC("'volumeName': 'pvc-" UID "'"));
	change(claim, "{'status': {'capacity': {'storage': '1G'}}}");
}

static enum decision pending(const char *patch)
{
	begin_pending();
	return decide_claim(&config, &all, change(claim, patch), &why);
}

static enum decision bound(const char *of_claim, const char *of_volume)
{
	begin_bound();
	change(volume, of_volume);
	return decide_claim(&config, &all, change(claim, of_claim), &why);
}

static enum decision then(const char *patch)
{
	return decide_volume(&config, &all, change(volume, patch), &why);
}

static enum decision released(const char *patch)
{
	begin_bound();
	change(volume, PHASE("Released"));
	return then(patch);
}

static void quantities_become_bytes(void)
{
	const char *bad[] = {"", "G", "-1", "1K", "1ki", "1 ", "1e", "1.2.3", "2Ei", "1e99", "1G --x",
			     "99999999999999999999Ei", "340282366920938463463374607431768211457"};

	CHECK_U64_EQ(kube_bytes("10G"), 10000000000);
	CHECK_U64_EQ(kube_bytes("10Gi"), 10ull << 30);
	CHECK_U64_EQ(kube_bytes("1.5Ki"), 1536);
	CHECK_U64_EQ(kube_bytes("+3k"), 3000);
	CHECK_U64_EQ(kube_bytes("1181116006400m"), 1181116007);
	CHECK_U64_EQ(kube_bytes("12e6"), 12000000);
	CHECK_U64_EQ(kube_bytes("1e-3"), 1);
	CHECK_U64_EQ(kube_bytes("1E"), 1000000000000000000);
	CHECK_U64_EQ(kube_bytes("1Ei"), 1ull << 60);
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_U64_EQ(kube_bytes(bad[i]), 0);
}

static void an_odd_claim_spoils_no_list(void)
{
	int depth = JSON_PARSER_MAX_DEPTH;
	char *text = mem_must_printf("{'a': %*s'\\'{', '\\\\'%*s, 'b\\u0000': 1}", depth, "", depth, "");

	memset(text + 6, '[', depth);
	memset(strrchr(text, ',') - depth, ']', depth);
	CHECK_INT_EQ(pending(text), DECIDE_PROVISION);
	CHECK_NOT_NULL(kube_member(claim, "b\1"));
	mem_free(text);
}

static void only_own_claims_get_a_volume(void)
{
	CHECK_INT_EQ(pending("{}"), DECIDE_PROVISION);
	CHECK_INT_EQ(pending(ENDING), DECIDE_NOTHING);
	CHECK_INT_EQ(pending(METADATA("'annotations': null")), DECIDE_NOTHING);
	CHECK_INT_EQ(pending(SPEC("'storageClassName': 'foreign'")), DECIDE_NOTHING);
	CHECK_INT_EQ(pending(SPEC("'volumeName': 'static'")), DECIDE_NOTHING);
	CHECK_INT_EQ(pending(ANNOTATION("'volume.beta.kubernetes.io/storage-class': 'c\\u0000'")),
		     DECIDE_NOTHING);
}

static void unsupported_claims_are_refused(void)
{
	const char *cases[][2] = {
		{SPEC("'volumeMode': 'Block'"), "block"},
		{SPEC("'selector': {}"), "selector"},
		{SPEC("'dataSource': {}"), "data source"},
		{SPEC("'dataSourceRef': {}"), "data source"},
		{SPEC("'volumeAttributesClassName': 'fast'"), "VolumeAttributesClass"},
		{SPEC("'storageClassName': 'odd'"), "parameters"},
		{SIZE("2Ei"), "size"},
		{METADATA("'uid': '0a1b2c3d-0000-4000-8000-0000/../0001'"), "UID"},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		CHECK_INT_EQ(pending(cases[i][0]), DECIDE_REFUSE_PROVISION);
		CHECK_CONTAINS(why.text, cases[i][1]);
	}
}

#define SERVER(home, name, app)                                                                    \
	METADATA("'namespace': '" home "', 'name': '" name "', 'labels': {'app': '" app "'}")

static void only_a_servers_disk_is_refused(void)
{
	CHECK_INT_EQ(pending(SERVER("home", "data-store-0", "store")), DECIDE_REFUSE_PROVISION);
	CHECK_CONTAINS(why.text, "its own store");
	CHECK_INT_EQ(pending(SERVER("hom", "data-store-0", "store")), DECIDE_PROVISION);
	CHECK_INT_EQ(pending(SERVER("shop", "data-store-0", "store")), DECIDE_PROVISION);
	CHECK_INT_EQ(pending(SERVER("home", "logs", "store")), DECIDE_PROVISION);
	CHECK_INT_EQ(pending(SERVER("home", "data-store-0", "shop")), DECIDE_PROVISION);
}

static void a_directory_is_made_once(void)
{
	begin_provisioned();
	CHECK_STR_EQ(kube_text(volume, "spec.csi.volumeHandle"), PATH);
	CHECK_INT_EQ(json_array_size(kube_member(volume, "spec.mountOptions")), 2);
	CHECK_INT_EQ(decide_claim(&config, &all, claim, &why), DECIDE_NOTHING);
	CHECK_INT_EQ(then(PHASE("Bound")), DECIDE_CREATE);
	CHECK_INT_EQ(then(PHASE("Released")), DECIDE_DELETE);
	begin_bound();
	CHECK_INT_EQ(then("{}"), DECIDE_NOTHING);
}

static void a_claim_expands_only_its_own_volume(void)
{
	CHECK_INT_EQ(bound(SIZE("1000M"), "{}"), DECIDE_NOTHING);
	CHECK_INT_EQ(bound(SIZE("1Gi"), "{}"), DECIDE_EXPAND);
	CHECK_INT_EQ(bound(SIZE("2G"), SPEC("'capacity': {'storage': '2G'}")), DECIDE_EXPAND);
	CHECK_INT_EQ(bound(SIZE("2G"), SPEC("'claimRef': {'uid': '" OTHER "'}")), DECIDE_NOTHING);
	CHECK_INT_EQ(bound(SIZE("2G"), SPEC("'csi': {'driver': 'nfs'}")), DECIDE_NOTHING);
	CHECK_INT_EQ(bound(SIZE("2G"), HANDLE("/home")), DECIDE_REFUSE_EXPAND);
	CHECK_INT_EQ(bound(SIZE("2Ei"), "{}"), DECIDE_REFUSE_EXPAND);
}

static void a_deletion_needs_every_condition(void)
{
	CHECK_INT_EQ(released("{}"), DECIDE_DELETE);
	CHECK_INT_EQ(released(RETAIN), DECIDE_NOTHING);
	CHECK_INT_EQ(released(PHASE("Bound")), DECIDE_NOTHING);
	CHECK_INT_EQ(released(PHASE("Available")), DECIDE_NOTHING);
	CHECK_INT_EQ(released(PHASE("Failed")), DECIDE_NOTHING);
	CHECK_INT_EQ(released(SPEC("'csi': {'driver': 'nfs'}")), DECIDE_NOTHING);
	CHECK_INT_EQ(released(METADATA("'annotations': null")), DECIDE_REFUSE_DELETE);
	CHECK_INT_EQ(released(METADATA("'name': 'static'")), DECIDE_REFUSE_DELETE);
	CHECK_INT_EQ(released(SPEC("'claimRef': {'uid': '" OTHER "'}")), DECIDE_DELETE);
	CHECK_INT_EQ(released(SPEC("'claimRef': null")), DECIDE_REFUSE_DELETE);
	CHECK_INT_EQ(released(HANDLE("/k/pvc-" OTHER)), DECIDE_REFUSE_DELETE);
	CHECK_INT_EQ(released(HANDLE("/elsewhere/pvc-" UID)), DECIDE_REFUSE_DELETE);
	CHECK_INT_EQ(released(HANDLE(PATH "/..")), DECIDE_REFUSE_DELETE);
}

static void a_static_volume_keeps_the_files(void)
{
	CHECK_INT_EQ(released("{}"), DECIDE_DELETE);
	change(all.volumes, "{'static': " HANDLE(PATH) "}");
	CHECK_INT_EQ(then("{}"), DECIDE_REFUSE_DELETE);
	change(all.volumes, "{'static': " HANDLE(PATH "/part") "}");
	CHECK_INT_EQ(then("{}"), DECIDE_REFUSE_DELETE);
	change(all.volumes, "{'static': " HANDLE(PATH "-copy") "}");
	CHECK_INT_EQ(then("{}"), DECIDE_DELETE);
}

static void the_finalizer_outlasts_the_files(void)
{
	CHECK_INT_EQ(released(ENDING), DECIDE_DELETE);
	CHECK_INT_EQ(then(PHASE("Pending")), DECIDE_NOTHING);
	CHECK_INT_EQ(then(PHASE("Bound")), DECIDE_NOTHING);
	CHECK_INT_EQ(then(RETAIN), DECIDE_NOTHING);
	CHECK_INT_EQ(then(PHASE("Released")), DECIDE_DROP_FINALIZER);
	CHECK_INT_EQ(released(METADATA("'finalizers': []")), DECIDE_ADD_FINALIZER);
	CHECK_INT_EQ(then(ENDING), DECIDE_NOTHING);
}

static const char *added_option(const char *enforces, const char *modes)
{
	struct msg patch;
	json_t *options;

	begin_pending();
	msg_set(&patch, 0, "{'c': {'parameters': {'enforceAccessModes': '%s'}}}", enforces);
	if (*enforces)
		change(all.classes, patch.text);
	msg_set(&patch, 0, SPEC("'accessModes': [%s]"), modes);
	if (decide_claim(&config, &all, change(claim, patch.text), &why) != DECIDE_PROVISION)
		return "refused";
	volume = decide_new_volume(&config, &all, claim);
	CHECK_OK(json_object_set_new(all.volumes, "pvc-" UID, volume));
	CHECK_U64_EQ(json_array_size(kube_member(all.classes, "c.mountOptions")), 1);
	options = kube_member(volume, "spec.mountOptions");
	return kube_text(json_array_get(options, 1), "");
}

static void access_modes_become_options(void)
{
	CHECK_STR_EQ(added_option("true", "'ReadWriteOnce'"), "exclusive");
	CHECK_STR_EQ(added_option("true", "'ReadWriteOncePod'"), "exclusive");
	CHECK_STR_EQ(added_option("true", "'ReadOnlyMany', 'ReadWriteOnce'"), "exclusive");
	CHECK_STR_EQ(added_option("true", "'ReadOnlyMany'"), "ro");
	CHECK_STR_EQ(added_option("true", "'ReadWriteOnce', 'ReadWriteMany'"), "");
	CHECK_STR_EQ(added_option("", "'ReadWriteOnce'"), "exclusive");
	CHECK_STR_EQ(added_option("", "'ReadOnlyMany'"), "ro");
	CHECK_STR_EQ(added_option("", "'ReadWriteMany'"), "");
	CHECK_STR_EQ(added_option("false", "'ReadWriteOnce'"), "");
	CHECK_STR_EQ(added_option("yes", "'ReadWriteOnce'"), "refused");
}

static const struct check_test tests[] = {
	CHECK_TEST(access_modes_become_options),
	CHECK_TEST(quantities_become_bytes),
	CHECK_TEST(an_odd_claim_spoils_no_list),
	CHECK_TEST(only_own_claims_get_a_volume),
	CHECK_TEST(unsupported_claims_are_refused),
	CHECK_TEST(only_a_servers_disk_is_refused),
	CHECK_TEST(a_directory_is_made_once),
	CHECK_TEST(a_claim_expands_only_its_own_volume),
	CHECK_TEST(a_deletion_needs_every_condition),
	CHECK_TEST(a_static_volume_keeps_the_files),
	CHECK_TEST(the_finalizer_outlasts_the_files),
};
CHECK_MAIN(tests)
