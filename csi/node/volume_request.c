#include "csi/node/volume_request.h"

#include <ctype.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/parse.h"
#include "csi/csi_command.h"
#include "mount/mount.h"

/* Other options would choose a directory or key, open a port, or allow set-id bits and devices. */
static const char allowed[] =
	" cache snapshot export timeout session_timeout slow lease nolease"
	" lease_cache entry_timeout attr_timeout locallocks max_background"
	" readahead data_cache max_inodes txn_memory txn_max control_dir noprune"
	" atime noatime nodiratime relatime strictatime exec noexec sync async"
	" dirsync ro rw nosuid nodev allow_other defaults _netdev filefence"
	" exclusive idmap nospread spreadall kernel_leases notify notify_max sharedmaps ";

/* False: @out has only the beginning. */
static bool copy_text(ProtobufCBinaryData text, char *out, size_t size)
{
	snprintf(out, size, "%.*s", (int)text.len, text.len ? (const char *)text.data : "");
	return strlen(out) == text.len;
}

int volume_request_path(ProtobufCBinaryData text, const char *what, char path[PATH_MAX], struct msg *m)
{
	if (copy_text(text, path, PATH_MAX) && csi_path_is_plain(path))
		return 0;
	return msg_set(m, ERR_USAGE,
		       "the %s must be a printable absolute path without \".\", \"..\" or extra "
		       "slashes, not \"%s\"",
		       what, path);
}

static bool is_allowed(const char *option)
{
	const char *signs;
	char word[32];

	snprintf(word, sizeof(word), " %.*s ", (int)strcspn(option, "="), option);
	/* The path of notify begins at the volume's root, and a mount refuses "..". */
	signs = strcmp(word, " notify ") == 0 ? "=._-:@+/" : "=._-:@+";
	for (const char *c = option; *c; c++)
		if (!isalnum((unsigned char)*c) && !strchr(signs, *c))
			return false;
	return strstr(allowed, word) != NULL;
}

static int add_flags(ProtobufCBinaryData text, struct buf *options, struct msg *m)
{
	char list[1024], *rest = list;

	if (!copy_text(text, list, sizeof(list)))
		return msg_set(m, ERR_USAGE, "a mount option is too long, or holds a NUL");
	for (const char *option; (option = strsep(&rest, ",")) != NULL;) {
		if (!is_allowed(option))
			return msg_set(m, ERR_USAGE,
				       "mount option \"%s\" is not allowed: see paxfs-csi(8)", option);
		buf_add_slice(options, slice_str(option));
		buf_add_u8(options, ',');
	}
	return 0;
}

/* A mount would report a bad value only in the log. */
static int check_values(struct volume_request *r, struct msg *m)
{
	struct mount_options parsed;
	int err;

	mount_options_default(&parsed, true);
	err = mount_options_parse(&parsed, r->options, m);
	r->exclusive = parsed.exclusive && !parsed.read_only;
	mount_options_release(&parsed);
	return err;
}

static int build_options(const Csi__MountVolume *mount, struct volume_request *r, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err = 0;

	for (size_t i = 0; !err && i < mount->n_mount_flags; i++)
		err = add_flags(mount->mount_flags[i], &b, m);
	buf_add_slice(&b, slice_str("nosuid,nodev,subdir=\""));
	for (const char *c = r->handle; *c; c++)
		buf_add_slice(&b, *c == '"' ? slice_str("\"\"") : slice_of(c, 1));
	buf_add_u8(&b, '"');
	buf_must(&b);
	if (!err && !copy_text((ProtobufCBinaryData){b.len, b.data}, r->options, sizeof(r->options)))
		err = msg_set(m, ERR_USAGE, "the volume handle and the mount options are too long");
	buf_release(&b);
	return err ? err : check_values(r, m);
}

static int parse_group(ProtobufCBinaryData text, gid_t *group, struct msg *m)
{
	static const struct parse_rule rule = {.kind = PARSE_NUMBER, .max = VOLUME_NO_GROUP - 1};
	uint64_t number = VOLUME_NO_GROUP;
	char digits[32];

	if (!copy_text(text, digits, sizeof(digits)))
		return msg_set(m, ERR_USAGE, "fsGroup is not a number");
	if (text.len && parse_value(&rule, "fsGroup", digits, &number, m))
		return ERR_USAGE;
	*group = (gid_t)number;
	return 0;
}

int volume_request_parse(ProtobufCBinaryData handle, ProtobufCBinaryData staging,
			 const Csi__VolumeCapability *capability, struct volume_request *r,
			 struct msg *m)
{
	*r = (struct volume_request){.read_only = false};
	if (volume_request_path(handle, "volume handle", r->handle, m) ||
	    volume_request_path(staging, "staging path", r->staging, m))
		return ERR_USAGE;
	if (!capability || !capability->mount)
		return msg_set(m, capability && capability->block ? ERR_CONDITION : ERR_USAGE,
			       "paxfs has only volumes of the mode Filesystem");
	if (!capability->access_mode || !capability->access_mode->mode)
		return msg_set(m, ERR_USAGE, "the request names no access mode");
	r->mode = capability->access_mode->mode;
	if ((unsigned)r->mode > CSI__ACCESS_MODE__MODE__SINGLE_NODE_MULTI_WRITER)
		return msg_set(m, ERR_CONDITION, "paxfs does not know access mode %d", (int)r->mode);
	if (parse_group(capability->mount->volume_mount_group, &r->group, m))
		return ERR_USAGE;
	return build_options(capability->mount, r, m);
}
