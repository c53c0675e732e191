#include "csi/controller/decide.h"

#include <string.h>

#include "base/mem.h"

#define PROVISIONED_BY "pv.kubernetes.io/provisioned-by"
#define ENFORCE	       "enforceAccessModes"
#define SERVER_DISK    "data-store-"
#define UID_LEN	       36u
#define BAD_SIZE       "the size must be between 1 byte and 1Ei"

static bool has(json_t *object, const char *path, const char *text)
{
	return strcmp(kube_text(object, path), text) == 0;
}

static bool lists(json_t *object, const char *path, const char *text)
{
	json_t *list = kube_member(object, path);

	for (size_t i = 0; i < json_array_size(list); i++)
		if (has(json_array_get(list, i), "", text))
			return true;
	return false;
}

static json_t *annotation(json_t *object, const char *key)
{
	return json_object_get(kube_member(object, "metadata.annotations"), key);
}

/* ---- paths: the UID, which the API server chooses, is all that they take from a claim ---- */

static bool is_uid(const char *s)
{
	return strlen(s) == UID_LEN && strspn(s, "0123456789abcdef-") == UID_LEN;
}

static char *path_of(const struct csi_config *c, const char *uid)
{
	return mem_must_printf("%s/pvc-%s", strcmp(c->prefix, "/") == 0 ? "" : c->prefix, uid);
}

/* Returns the UID of the claim for which this controller has provisioned @volume, or NULL. */
static const char *provisioned_for(const struct csi_config *c, json_t *volume)
{
	const char *name = kube_text(volume, "metadata.name");
	char *path;
	bool fits;

	if (!has(annotation(volume, PROVISIONED_BY), "", c->name) || strncmp(name, "pvc-", 4) != 0 ||
	    !is_uid(name + 4))
		return NULL;
	path = path_of(c, name + 4);
	fits = has(volume, "spec.csi.volumeHandle", path);
	mem_free(path);
	return fits ? name + 4 : NULL;
}

/* ---- claims ---- */

static json_t *class_of(const struct kube_objects *all, json_t *claim)
{
	json_t *old = annotation(claim, "volume.beta.kubernetes.io/storage-class");

	return json_object_get(all->classes,
			       old ? kube_text(old, "") : kube_text(claim, "spec.storageClassName"));
}

/* The Helm chart's servers have these claims, in the namespace of the controller's ConfigMap. */
static bool is_server_disk(const struct csi_config *c, json_t *claim)
{
	const char *home = kube_text(claim, "metadata.namespace");
	size_t len = strlen(home);

	return c->config_map && strncmp(c->config_map, home, len) == 0 && c->config_map[len] == '/' &&
	       has(claim, "metadata.labels.app", "store") &&
	       strncmp(kube_text(claim, "metadata.name"), SERVER_DISK, strlen(SERVER_DISK)) == 0;
}

static const char *obstacle(const struct csi_config *c, json_t *claim, json_t *class)
{
	size_t known_parameters =
		has(class, "parameters." ENFORCE, "true") || has(class, "parameters." ENFORCE, "false");

	if (is_server_disk(c, claim))
		return "a server cannot keep its disk in its own store: name another class in the "
		       "chart's value store.storageClass";
	if (has(claim, "spec.volumeMode", "Block"))
		return "paxfs has no block volumes: use volumeMode Filesystem";
	if (kube_member(claim, "spec.selector"))
		return "paxfs makes no volume for a claim with a selector";
	if (kube_member(claim, "spec.dataSource") || kube_member(claim, "spec.dataSourceRef"))
		return "paxfs does not copy a data source: use `paxfs snapshot restore --to` and a "
		       "static PersistentVolume";
	if (!has(claim, "spec.volumeAttributesClassName", ""))
		return "paxfs supports no VolumeAttributesClass";
	if (json_object_size(kube_member(class, "parameters")) > known_parameters)
		return "a StorageClass of paxfs takes no parameters but " ENFORCE ": true or false";
	if (!is_uid(kube_text(claim, "metadata.uid")))
		return "the claim's UID is malformed";
	return kube_bytes(kube_text(claim, "spec.resources.requests.storage")) ? NULL : BAD_SIZE;
}

/* Kubernetes names the provisioner once no existing volume fits, and the binding mode allows it. */
static enum decision decide_unbound(const struct csi_config *c, const struct kube_objects *all,
				    json_t *claim, struct msg *why)
{
	json_t *class = class_of(all, claim);
	const char *refusal = obstacle(c, claim, class);
	struct msg name;

	msg_set(&name, 0, "pvc-%s", kube_text(claim, "metadata.uid"));
	if (!has(annotation(claim, "volume.kubernetes.io/storage-provisioner"), "", c->name) ||
	    !has(class, "provisioner", c->name) || kube_member(claim, "metadata.deletionTimestamp") ||
	    json_object_get(all->volumes, name.text))
		return DECIDE_NOTHING;
	if (!refusal)
		return DECIDE_PROVISION;
	msg_set(why, 0, "%s", refusal);
	return DECIDE_REFUSE_PROVISION;
}

enum decision decide_claim(const struct csi_config *c, const struct kube_objects *all, json_t *claim,
			   struct msg *why)
{
	json_t *volume = json_object_get(all->volumes, kube_text(claim, "spec.volumeName"));
	uint64_t wanted = kube_bytes(kube_text(claim, "spec.resources.requests.storage"));
	uint64_t granted = kube_bytes(kube_text(claim, "status.capacity.storage"));

	if (has(claim, "spec.volumeName", ""))
		return decide_unbound(c, all, claim, why);
	/* A claim can name any volume. Only the volume says whose it is. */
	if (!has(volume, "spec.csi.driver", c->name) ||
	    !has(volume, "spec.claimRef.uid", kube_text(claim, "metadata.uid")) || !granted ||
	    (wanted && wanted <= granted))
		return DECIDE_NOTHING;
	if (wanted && provisioned_for(c, volume))
		return annotation(volume, DECIDE_CREATED) ? DECIDE_EXPAND : DECIDE_NOTHING;
	msg_set(why, 0, "%s",
		wanted ? "paxfs expands only volumes that it has provisioned: use `paxfs volume set`"
		       : BAD_SIZE);
	return DECIDE_REFUSE_EXPAND;
}

/* Returns a new reference, or NULL. kubelet tells a node only the first of a volume's access modes. */
static json_t *options_for(json_t *claim, json_t *class)
{
	json_t *options = json_copy(kube_member(class, "mountOptions"));
	bool writes = lists(claim, "spec.accessModes", "ReadWriteOnce") ||
		      lists(claim, "spec.accessModes", "ReadWriteOncePod");

	if (has(class, "parameters." ENFORCE, "false") ||
	    lists(claim, "spec.accessModes", "ReadWriteMany"))
		return options;
	options = options ? options : json_array();
	json_array_append_new(options, json_string(writes ? "exclusive" : "ro"));
	return options;
}

json_t *decide_new_volume(const struct csi_config *c, const struct kube_objects *all, json_t *claim)
{
	const char *uid = kube_text(claim, "metadata.uid");
	char *path = path_of(c, uid);
	json_t *class = class_of(all, claim);
	json_t *metadata = json_pack("{s:s+, s:{s:s}, s:[s]}", "name", "pvc-", uid, "annotations",
				     PROVISIONED_BY, c->name, "finalizers", DECIDE_FINALIZER);
	json_t *owner = json_pack("{s:s, s:s, s:s, s:s, s:s}", "apiVersion", "v1", "kind",
				  "PersistentVolumeClaim", "namespace",
				  kube_text(claim, "metadata.namespace"), "name",
				  kube_text(claim, "metadata.name"), "uid", uid);
	json_t *spec = json_pack("{s:o, s:{s:s, s:s}, s:{s:s}, s:O*, s:O*, s:O*, s:o*}",
				 "claimRef", owner,
				 "csi", "driver", c->name, "volumeHandle", path,
				 "capacity", "storage",
				 kube_text(claim, "spec.resources.requests.storage"),
				 "accessModes", kube_member(claim, "spec.accessModes"),
				 "storageClassName", kube_member(class, "metadata.name"),
				 "persistentVolumeReclaimPolicy", kube_member(class, "reclaimPolicy"),
				 "mountOptions", options_for(claim, class));

	mem_free(path);
	return json_pack("{s:o, s:o}", "metadata", metadata, "spec", spec);
}

/* ---- volumes ---- */

static bool has_finalizer(json_t *volume)
{
	return lists(volume, "metadata.finalizers", DECIDE_FINALIZER);
}

/* The name of another PersistentVolume whose directory would go with @volume, or NULL. */
static const char *sharer_of(const struct kube_objects *all, json_t *volume)
{
	const char *path = kube_text(volume, "spec.csi.volumeHandle"), *name;
	size_t len = strlen(path);
	json_t *other;

	json_object_foreach(all->volumes, name, other) {
		const char *handle = kube_text(other, "spec.csi.volumeHandle");

		if (other != volume && strncmp(handle, path, len) == 0 &&
		    (!handle[len] || handle[len] == '/'))
			return name;
	}
	return NULL;
}

static enum decision decide_released(const struct kube_objects *all, json_t *volume, struct msg *why)
{
	const char *sharer = sharer_of(all, volume);

	if (!sharer)
		return has_finalizer(volume) ? DECIDE_DELETE : DECIDE_ADD_FINALIZER;
	msg_set(why, 0, "the files stay while the PersistentVolume %s names them", sharer);
	return DECIDE_REFUSE_DELETE;
}

enum decision decide_volume(const struct csi_config *c, const struct kube_objects *all,
			    json_t *volume, struct msg *why)
{
	const char *uid = provisioned_for(c, volume);
	/* Any claim counts: a populator or a restore binds the volume to a second one. */
	bool fits = uid && !has(volume, "spec.claimRef.uid", "");
	bool deletes = has(volume, "spec.persistentVolumeReclaimPolicy", "Delete");
	bool ending = kube_member(volume, "metadata.deletionTimestamp") != NULL;

	if (!has(volume, "spec.csi.driver", c->name) || (ending && !has_finalizer(volume)))
		return DECIDE_NOTHING;
	if (ending && !(fits && deletes) && !has(volume, "status.phase", "Bound"))
		return DECIDE_DROP_FINALIZER;
	if (!deletes || !has(volume, "status.phase", "Released"))
		return uid && !annotation(volume, DECIDE_CREATED) ? DECIDE_CREATE : DECIDE_NOTHING;
	if (fits)
		return decide_released(all, volume, why);
	msg_set(why, 0,
		"the files stay, because paxfs has not provisioned them in %s for a claim: "
		"delete them and the PersistentVolume yourself",
		c->prefix);
	return DECIDE_REFUSE_DELETE;
}
