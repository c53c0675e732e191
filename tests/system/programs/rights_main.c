/* For rights.sh. The working directory is the top of a mount; the user is 1000:1000 with group 3000.
 *   rights matrix DIR MODES   makes files and directories with MODES (8 to 512) modes
 *   rights compare A B        A and B are equal trees. The user tries everything on each name: in A by
 *                             system calls, in B by file calls. Errors and effects must be the same.
 *   rights crowd              takes up a user's share of a node's memory, and gives it back */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/rights/acl.h"
#include "kv/wire.h"
#include "net/guard.h"
#include "tools/commands/files/cmd_kv.h"

#define ME	  1000u
#define TEAM	  3000u
#define OTHER	  4000u
#define LISTS	  5u
#define PATH_SIZE 1024u

static void act_as(uid_t uid)
{
	CHECK(seteuid(0) == 0 && seteuid(uid) == 0);
}

static const char *join(char out[PATH_SIZE], const char *head, const char *tail)
{
	CHECK(snprintf(out, PATH_SIZE, "%s%s", head, tail) < (int)PATH_SIZE);
	return out;
}

/* ---- the matrix ---- */

static void set_list(const char *path, const char *name, unsigned kind)
{
	static const struct fs_acl_entry middle[LISTS][3] = {
		[1] = {{FS_ACL_USER, 7, ME}, {FS_ACL_GROUP_OBJ, 0, 0}, {FS_ACL_GROUP, 0, TEAM}},
		[2] = {{FS_ACL_USER, 1, ME}, {FS_ACL_GROUP_OBJ, 7, 0}, {FS_ACL_GROUP, 7, TEAM}},
		[3] = {{FS_ACL_GROUP_OBJ, 3, 0}, {FS_ACL_GROUP, 5, ME}, {FS_ACL_GROUP, 2, TEAM}},
		[4] = {{FS_ACL_USER, 7, OTHER}, {FS_ACL_GROUP_OBJ, 5, 0}, {FS_ACL_GROUP, 7, OTHER}},
	};
	const struct fs_acl_entry *e = middle[kind];
	struct fs_acl acl = {6, {{FS_ACL_USER_OBJ, 7, 0}, e[0], e[1], e[2], {FS_ACL_MASK, 7, 0},
				 {FS_ACL_OTHER, 5, 0}}};
	uint8_t b[FS_ACL_SIZE_MAX];

	CHECK(kind == 0 || setxattr(path, name, b, fs__acl_encode(&acl, b).len, 0) == 0);
}

static void make_one(const char *top, mode_t mode, unsigned class, unsigned list)
{
	static const unsigned owners[][2] = {{ME, OTHER}, {OTHER, ME}, {OTHER, TEAM}, {OTHER, OTHER}};
	char path[PATH_SIZE], inner[PATH_SIZE];

	snprintf(path, sizeof(path), "%s/mode%o-class%u-list%u", top, mode, class, list);
	CHECK(!S_ISDIR(mode) || mkdir(path, 0) == 0);
	CHECK(mknod(join(inner, path, S_ISDIR(mode) ? "/f" : ""), S_IFREG | 0644, 0) == 0);
	CHECK(chown(path, owners[class][0], owners[class][1]) == 0);
	set_list(path, FS_X_ACL_ACCESS, list);
	set_list(path, FS_X_ACL_DEFAULT, S_ISDIR(mode) && list % 2 ? list : 0);
	CHECK(chmod(path, mode & 07777) == 0);
}

/* Among the first 8 modes, each digit takes each value, and differs from the other two. */
static void make_matrix(const char *top, unsigned modes)
{
	const mode_t kinds[] = {S_IFREG | S_ISUID | S_ISGID, S_IFDIR | S_ISGID, S_IFDIR | S_ISVTX};

	for (unsigned i = 0; i < modes; i++) {
		mode_t perm = i % 8 << 6 | (i + 3 + i / 8) % 8 << 3 | (i + 5 + i / 8 * 2 + i / 64) % 8;

		for (unsigned k = 0; k < 3 * 4 * LISTS; k++)
			make_one(top, kinds[k % 3] | perm, k / 3 % 4, k / 12);
	}
}

/* ---- comparing ---- */

static struct cli_session *session;
static const char *tree[2];
static struct name {
	char *path; /* below the top, with a slash in front */
	mode_t mode; /* of what it leads to; 0: nothing */
} *names;
static unsigned name_count, calls, refusals, differences;

static int note_name(const char *path, const struct stat *st, int type, struct FTW *at)
{
	struct stat target = *st;
	char first = 0;

	if (at->level == 0 || (type == FTW_SL && readlink(path, &first, 1) == 1 && first == '/'))
		return 0; /* an absolute symlink leaves the mount */
	if (type == FTW_SL && stat(path, &target) != 0)
		target.st_mode = 0;
	names = mem_must_realloc(names, (name_count + 1) * sizeof(*names));
	names[name_count++] = (struct name){mem_must_strdup(path + strlen(tree[0])), target.st_mode};
	return 0;
}

static int outcome(long rc)
{
	return rc < 0 ? err_from_errno(errno) : 0;
}

static int use_file(const char *path, int flags, struct buf *contents)
{
	int fd = open(path, flags, 0666), err = outcome(fd);
	char b[65536];
	ssize_t n;

	if (err)
		return err;
	if (flags & O_WRONLY)
		n = write(fd, "new", 3);
	else
		while ((n = read(fd, b, sizeof(b))) > 0)
			buf_add(contents, b, (size_t)n);
	err = outcome(n);
	close(fd);
	return err;
}

/* What `ls -l` learns: how many names, and how many of them with attributes. */
static int list_by_system(const char *path, struct buf *out)
{
	DIR *d = opendir(path);
	struct stat st;

	if (!d)
		return outcome(-1);
	for (const struct dirent *e; (e = readdir(d));)
		if (!fs__name_is_dot(slice_str(e->d_name)))
			buf_add_u8(out, fstatat(dirfd(d), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0);
	closedir(d);
	return 0;
}

static int by_system(enum fs_verb verb, const char *path, const char *other, struct buf *out)
{
	struct stat st;
	int err;

	switch (verb) {
	case FS_WHERE:
		return outcome(lstat(path, &st));
	case FS_LIST:
		return list_by_system(path, out);
	case FS_GET:
		return use_file(path, O_RDONLY, out);
	case FS_CAS:
		err = use_file(path, O_RDWR, out);
		return err ? err : ERR_CONDITION;
	case FS_PUT:
		err = other ? outcome(mkdir(other, 0777)) : 0;
		if (err && err != ERR_EXISTS)
			return err;
		return use_file(path, O_WRONLY | O_CREAT | O_TRUNC, out);
	case FS_SWAP:
		return outcome(renameat2(AT_FDCWD, path, AT_FDCWD, other ? other : "", RENAME_EXCHANGE));
	default:
		return outcome(unlink(path));
	}
}

static int by_call(enum fs_verb verb, const char *path, const char *other, struct buf *out)
{
	struct slice value = slice_str(verb == FS_PUT ? "new" : "");
	struct fs_kv_item it[] = {{.path = slice_str(path), .value = value},
				  {.path = slice_str(other ? other : "")}};
	struct fs_call q = {.verb = verb, .items = it, .count = 1 + (verb == FS_SWAP)};
	struct fs_answer a = {.ino = 0};
	struct fs_entry e;
	struct dec d;
	int err;

	q.with_attr = true;
	q.expected = slice_str(verb == FS_CAS ? "what no file has" : "");
	err = kv_call(session, &q, &a);
	dec_init(&d, buf_slice(&a.data));
	while (verb == FS_LIST && fs_entry_next(&d, &e))
		buf_add_u8(out, e.known);
	if (verb == FS_GET || verb == FS_CAS)
		buf_move(out, &a.data);
	fs_answer_release(&a);
	return err;
}

static void add_effect(const char *path, struct buf *out)
{
	static const char *const attributes[] = {FS_X_ACL_ACCESS, FS_X_CAPABILITY};
	struct stat st = {0};
	char b[256];

	act_as(0);
	buf_add_u8(out, lstat(path, &st) == 0);
	buf_add(out, (uint64_t[]){st.st_mode, st.st_uid, st.st_gid, st.st_size}, 4 * sizeof(uint64_t));
	for (unsigned i = 0; i < 2 && st.st_mode; i++) {
		ssize_t n = lgetxattr(path, attributes[i], b, sizeof(b));

		buf_add(out, b, n > 0 ? (size_t)n : 0);
	}
	act_as(ME);
}

/* @second: of a swap, or the directory that a put makes. */
static int both(enum fs_verb verb, const char *name, const char *second)
{
	struct buf seen[2] = {BUF_INIT, BUF_INIT};
	char path[PATH_SIZE], other[PATH_SIZE];
	int err[2];

	for (unsigned i = 0; i < 2; i++) {
		const char *with = second ? join(other, tree[i], second) : NULL;

		err[i] = (i ? by_call : by_system)(verb, join(path, tree[i], name), with, &seen[i]);
		if (!err[i] && verb >= FS_PUT)
			add_effect(path, &seen[i]);
	}
	calls++;
	refusals += err[0] == ERR_ACCESS || err[0] == ERR_PERM;
	if (err[0] != err[1] || !slice_eq(buf_slice(&seen[0]), buf_slice(&seen[1]))) {
		differences++;
		printf("verb %d on %s differs: mount %s, file call %s\n", verb, name, err_name(err[0]),
		       err_name(err[1]));
	}
	buf_release(&seen[0]);
	buf_release(&seen[1]);
	return err[0];
}

static void try_all(const struct name *n)
{
	char inner[PATH_SIZE], sub[PATH_SIZE];

	both(FS_WHERE, n->path, NULL);
	if (S_ISREG(n->mode))
		both(FS_CAS, n->path, NULL);
	if (S_ISDIR(n->mode) || S_ISREG(n->mode) || !n->mode) {
		both(FS_GET, n->path, NULL);
		both(FS_PUT, n->path, NULL);
	}
	if (S_ISDIR(n->mode)) {
		both(FS_LIST, n->path, NULL);
		both(FS_GET, join(inner, n->path, "/absent"), NULL);
		if (both(FS_PUT, join(inner, n->path, "/new"), NULL) == 0)
			both(FS_DEL, inner, NULL);
		both(FS_PUT, join(inner, n->path, "/sub/new"), join(sub, n->path, "/sub"));
	}
	if (both(FS_SWAP, n->path, "/own/f") == 0)
		both(FS_SWAP, n->path, "/own/f");
}

static int compare(struct cli_session *s, void *ctx)
{
	(void)ctx;
	session = s;
	CHECK(s->role == KV_ROLE_USER && both(FS_PUT, "/own/f", "/own") == 0);
	for (unsigned i = 0; i < name_count; i++)
		try_all(&names[i]);
	for (unsigned i = 0; i < name_count; i++)
		both(FS_DEL, names[i].path, NULL);
	printf("%u names, %u calls, %u refused, %u differ\n", name_count, calls, refusals, differences);
	return differences > 0 || refusals == 0;
}

/* ---- limits ---- */

static int send_part(struct cli_session *s, struct kv_transport *t, uint32_t before)
{
	static const uint8_t part[FS_CALL_PART];
	struct fs_kv_item it = {.path = slice_str("f"), .value = slice_of(part, sizeof(part))};
	struct serve_request q = {.call = {.verb = FS_PUT, .items = &it, .count = 1},
				  .before = before,
				  .behind = SERVE_PUT_MAX - FS_CALL_PART - before};
	struct buf body = BUF_INIT, reply = BUF_INIT;
	int err;

	serve_request_encode(&body, &q);
	err = kv_client_admin(t, loop_env(s->loop), kv_client_layout(s->client)->nodes[0].address,
			      KV_FILE, buf_slice(&body), 10 * NS_PER_S, &reply);
	buf_release(&body);
	buf_release(&reply);
	return err;
}

static int crowd(struct cli_session *s, void *ctx)
{
	struct net_guard anybody = {.badge = NULL};
	struct kv_transport *t[3];

	(void)ctx;
	for (unsigned i = 0; i < 3; i++) {
		act_as(i < 2 ? ME : OTHER);
		CHECK(kv_transport_net_new(s->loop, &t[i]) == 0);
		kv_transport_net_guard(t[i], &anybody);
		CHECK(send_part(s, t[i], 0) == (i == 1 ? ERR_BUSY : 0));
	}
	CHECK(send_part(s, t[0], 2 * FS_CALL_PART) == ERR_BUSY);
	CHECK(send_part(s, t[0], FS_CALL_PART) == 0);
	CHECK(kv_stat(s, slice_str("/"), true, NULL) == 0);
	kv_transport_net_free(t[0]);
	for (unsigned tries = 0; send_part(s, t[1], 0) != 0; tries++)
		CHECK(tries < 100);
	kv_transport_net_free(t[1]);
	kv_transport_net_free(t[2]);
	return 0;
}

int main(int argc, char **argv)
{
	struct cli_client_options o;
	bool compares = argc == 4 && strcmp(argv[1], "compare") == 0;

	umask(0);
	if (argc == 4 && strcmp(argv[1], "matrix") == 0) {
		make_matrix(argv[2], (unsigned)strtoul(argv[3], NULL, 10));
		return 0;
	}
	if (compares) {
		tree[0] = argv[2];
		tree[1] = argv[3];
		CHECK(nftw(tree[0], note_name, 16, FTW_PHYS) == 0);
	} else if (argc != 2 || strcmp(argv[1], "crowd") != 0) {
		return cli_error(CLI_USAGE, "usage: rights matrix DIR MODES | compare A B | crowd");
	}
	umask(026);
	CHECK(setgroups(1, (gid_t[]){TEAM}) == 0 && setegid(ME) == 0);
	act_as(ME);
	o = (struct cli_client_options){.timeout_ns = CLI_TIMEOUT_NS};
	return cli_run(&o, CLI_KEYS, compares ? compare : crowd, NULL);
}
