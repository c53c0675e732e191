/* What the controller does next with a claim or a volume (README.md). Nothing here has an effect. */
#ifndef PAXFS_CSI_CONTROLLER_DECIDE_H
#define PAXFS_CSI_CONTROLLER_DECIDE_H

#include "csi/controller/kube_object.h"
#include "csi/csi_config.h"

#define DECIDE_FINALIZER "paxfs.csi/volume"
#define DECIDE_CREATED	 "paxfs.csi/created" /* an annotation: the directory was made */

struct kube_objects { /* each is a JSON object whose keys are the names */
	json_t *volumes, *classes;
};

enum decision {
	DECIDE_NOTHING,
	/* for a claim */
	DECIDE_PROVISION,
	DECIDE_REFUSE_PROVISION,
	DECIDE_EXPAND,
	DECIDE_REFUSE_EXPAND,
	/* for a volume */
	DECIDE_CREATE,
	DECIDE_DELETE,
	DECIDE_REFUSE_DELETE,
	DECIDE_ADD_FINALIZER,
	DECIDE_DROP_FINALIZER,
};

/* A refusal fills @why. */
enum decision decide_claim(const struct csi_config *c, const struct kube_objects *all, json_t *claim,
			   struct msg *why);
enum decision decide_volume(const struct csi_config *c, const struct kube_objects *all,
			    json_t *volume, struct msg *why);
/* The PersistentVolume for DECIDE_PROVISION. The caller owns it. */
json_t *decide_new_volume(const struct csi_config *c, const struct kube_objects *all, json_t *claim);

#endif
