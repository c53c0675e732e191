/* Requests to the API server of Kubernetes. Each one reads the token and the certificate anew, and
 * has its own connection, so a forked process may send requests too. */
#ifndef PAXFS_CSI_CONTROLLER_KUBE_API_H
#define PAXFS_CSI_CONTROLLER_KUBE_API_H

#include <jansson.h>

#include "csi/csi_config.h"

struct kube_api {
	char *server, *token_file, *ca_file;
};

/* The strings of @api last as long as the process. */
int kube_api_open(struct kube_api *api, const struct csi_config *c, struct msg *m);

/* Takes @body, which is NULL only for GET. A PATCH is a JSON merge patch. After success the caller
 * owns *@answer; @answer may be NULL.
 *
 * ERR_NOT_FOUND: no such object. ERR_CONFLICT: the object exists already, or has another version. */
int kube_request(const struct kube_api *api, const char *method, const char *path, json_t *body,
		 json_t **answer, struct msg *m);

#endif
