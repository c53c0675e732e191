/* Reading the JSON objects of Kubernetes. */
#ifndef PAXFS_CSI_CONTROLLER_KUBE_OBJECT_H
#define PAXFS_CSI_CONTROLLER_KUBE_OBJECT_H

#include <jansson.h>
#include <stdint.h>

/* jansson refuses NULs and very deep nesting, but one user's claim must not spoil a whole list. So
 * this first changes @text: NUL becomes U+0001, and deep members become empty. The caller owns the
 * result. NULL: @text is malformed. */
json_t *kube_parse(char *text, size_t len);

/* The member at @path, such as "spec.csi.driver"; borrowed. A missing one is NULL, or "". */
json_t *kube_member(json_t *object, const char *path);
const char *kube_text(json_t *object, const char *path);
/* A quantity such as "10G" or "1.5Gi", rounded up. 0: it is malformed, or more than any quota. */
uint64_t kube_bytes(const char *quantity);

#endif
