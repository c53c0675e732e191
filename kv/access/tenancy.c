#include "kv/access/tenancy.h"

#include "base/check.h"
#include "base/err.h"
#include "base/volume_id.h"

int kv_tenancy_add(struct kv_tenancy *t, uint64_t root, struct slice path)
{
	size_t at = strlen(t->paths) + (t->count > 0);

	if (!volume_of(root) || root >> 63 || path.len < 2 || path.p[0] != '/')
		return ERR_INVAL;
	for (size_t i = 0; i < path.len; i++)
		if (path.p[i] < ' ' || path.p[i] == 0x7f)
			return ERR_INVAL;
	if (kv_tenancy_has(t, volume_of(root)))
		return 0;
	if (t->count == KV_TENANCY_VOLUMES || at + path.len >= sizeof(t->paths))
		return ERR_LIMIT;
	if (t->count > 0)
		t->paths[at - 1] = '\n';
	memcpy(t->paths + at, path.p, path.len);
	t->roots[t->count++] = root;
	return 0;
}

struct slice kv_tenancy_path(const struct kv_tenancy *t, uint32_t index)
{
	const char *at = t->paths;

	CHECK(index < t->count);
	while (index-- > 0)
		at += strcspn(at, "\n") + 1;
	return slice_of(at, strcspn(at, "\n"));
}

bool kv_tenancy_has(const struct kv_tenancy *t, uint32_t volume)
{
	for (uint32_t i = 0; i < t->count; i++)
		if (volume_of(t->roots[i]) == volume)
			return true;
	return false;
}

/* NULL: @path does not begin with the names of @top. */
static const char *behind(struct slice top, const char *path)
{
	for (size_t i = 0; i < top.len; i++) {
		if (top.p[i] == '/' && (i == 0 || *path == '/'))
			path += strspn(path, "/");
		else if (*path++ != (char)top.p[i])
			return NULL;
	}
	return *path == '/' || !*path ? path : NULL;
}

int kv_tenancy_find(const struct kv_tenancy *t, const char *path, const char **rest)
{
	for (uint32_t i = 0; i < t->count; i++) {
		const char *found = behind(kv_tenancy_path(t, i), path);

		if (found) {
			*rest = found;
			return (int)i;
		}
	}
	return -1;
}

const char *kv_tenancy_text(const struct kv_tenancy *t, char out[KV_TENANCY_SIZE])
{
	memcpy(out, t->paths, KV_TENANCY_SIZE);
	for (char *at = out; (at = strchr(at, '\n')) != NULL;)
		*at = ',';
	return out;
}
