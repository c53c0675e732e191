/* As whom a call acts: the kernel, the pass, or a machine with a pass names the user. */
#include "serve/serve_internal.h"

#define NOBODY 65534u

static uint32_t mapped(const struct kv_export *export, uint32_t id)
{
	return export && export->root_squash && id == 0 ? NOBODY : id;
}

static void set_ids(struct fs_user *u, uint32_t uid, uint32_t gid, const uint32_t *groups, uint32_t n)
{
	u->cred.uid = uid;
	u->cred.gid = gid;
	u->groups = groups;
	u->group_count = n;
}

int serve__user_of(const struct net_who *who, const struct kv_export *export,
		   const struct fs_user *named, struct serve_user *out)
{
	struct fs_user u = *named; /* umask and protections are the caller's own choice */

	if (!export && who->proof != NET_PROOF_UNIX)
		return ERR_ACCESS;
	if (!export)
		set_ids(&u, who->uid, who->gid, who->groups, who->group_count);
	else if (export->uid != KV_NO_UID)
		set_ids(&u, export->uid, export->gid, export->groups, export->group_count);
	if (u.cred.uid == KV_NO_UID || u.cred.gid == KV_NO_UID)
		return ERR_ACCESS;
	buf_reset(&out->groups);
	for (uint32_t i = 0; i < u.group_count; i++) {
		uint32_t gid = mapped(export, u.groups[i]);

		buf_add(&out->groups, &gid, sizeof(gid));
	}
	set_ids(&u, mapped(export, u.cred.uid), mapped(export, u.cred.gid), (void *)out->groups.data,
		u.group_count);
	if (export) {
		memcpy(out->prefix, export->prefix, sizeof(out->prefix));
		u.prefix = slice_str(out->prefix);
		u.read_only = export->read_only;
	}
	out->fs = u;
	return buf_ok(&out->groups) ? 0 : ERR_NOMEM;
}
