/* Checks the text of requests. Each function returns 0 or ERR_USAGE. */
#ifndef PAXFS_CSI_NODE_VOLUME_REQUEST_H
#define PAXFS_CSI_NODE_VOLUME_REQUEST_H

#include <csi.pb-c.h>
#include <limits.h>
#include <sys/types.h>

#include "base/msg.h"

#define VOLUME_NO_GROUP ((gid_t)-1)

struct volume_request {
	char handle[PATH_MAX], staging[PATH_MAX];
	char options[PATH_MAX]; /* for `paxfs mount -o`, with subdir= */
	bool read_only;		/* concerns only the pod's bind mount */
	bool exclusive;		/* the staged mount may write, and must own the volume */
	gid_t group;
	Csi__AccessMode__Mode mode;
};

/* @what names the field in the message. */
int volume_request_path(ProtobufCBinaryData text, const char *what, char path[PATH_MAX], struct msg *m);

/* @capability may be NULL, which is an error. ERR_CONDITION: no volume has that capability. */
int volume_request_parse(ProtobufCBinaryData handle, ProtobufCBinaryData staging,
			 const Csi__VolumeCapability *capability, struct volume_request *r,
			 struct msg *m);

#endif
