/* Requests to the API server of Kubernetes. Each one reads the token and the certificate anew, and
 * has its own connection, so a forked process may send requests too. */
#ifndef PAXFS_CSI_CONTROLLER_KUBE_API_H
#define PAXFS_CSI_CONTROLLER_KUBE_API_H

#include <jansson.h>

#include "base/buf.h"
#include "csi/csi_config.h"

struct kube_api {
	char *server, *token_file, *ca_file;
	void *streams; /* libcurl's; a forked process must leave them alone */
};

struct kube_stream { /* a GET whose answer comes over time */
	struct buf text; /* the reader consumes it */
	bool ended;
	void *curl;
	int code; /* libcurl's, once it has ended */
};

/* The strings of @api last as long as the process. */
int kube_api_open(struct kube_api *api, const struct csi_config *c, struct msg *m);

/* Takes @body, which is NULL only for GET. A PATCH is a JSON merge patch. After success the caller
 * owns *@answer; @answer may be NULL.
 *
 * ERR_NOT_FOUND: no such object. ERR_CONFLICT: the object exists already, or has another version. */
int kube_request(const struct kube_api *api, const char *method, const char *path, json_t *body,
		 json_t **answer, struct msg *m);

/* @s must stay in place until it is closed. The server must end its answer within a minute. */
int kube_stream_open(const struct kube_api *api, const char *path, struct kube_stream *s, struct msg *m);
/* Lets the open streams receive for @ms. */
void kube_api_wait(const struct kube_api *api, uint64_t ms);
/* Says how it has fared. ERR_ACCESS: the account lacks the right. ERR_IO: another refusal.
 * ERR_UNREACHABLE: the connection has failed. */
int kube_stream_close(const struct kube_api *api, struct kube_stream *s, struct msg *m);

#endif
