/* See caller.h. */
#include "tools/cli/caller.h"

#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/cli/cli.h"

#define ID_MAX (UINT32_MAX - 1ull) /* the last one means "unchanged" to chown() */

static bool parse_ids(const char *uid, const char *gid, struct fs_cred *out)
{
	uint64_t u, g;

	if (!uid || !gid || !cli_parse_u64(uid, 0, ID_MAX, &u) ||
	    !cli_parse_u64(gid, 0, ID_MAX, &g))
		return false;
	*out = (struct fs_cred){.uid = (uint32_t)u, .gid = (uint32_t)g};
	return true;
}

bool caller_of_sudo(const char *uid, const char *gid, struct fs_cred *out)
{
	struct fs_cred c;

	if (!parse_ids(uid, gid, &c) || !getpwuid(c.uid))
		return false;
	*out = c;
	return true;
}

static bool find_user(const char *text, uint32_t *uid, uint32_t *gid)
{
	const struct passwd *user;
	uint64_t n;

	if (cli_parse_u64(text, 0, ID_MAX, &n)) {
		*uid = (uint32_t)n;
		return true;
	}
	user = getpwnam(text);
	if (user)
		*uid = user->pw_uid;
	if (user && gid)
		*gid = user->pw_gid;
	return user != NULL;
}

static bool find_group(const char *text, uint32_t *gid)
{
	const struct group *group;
	uint64_t n;

	if (cli_parse_u64(text, 0, ID_MAX, &n)) {
		*gid = (uint32_t)n;
		return true;
	}
	group = getgrnam(text);
	if (group)
		*gid = group->gr_gid;
	return group != NULL;
}

bool caller_parse(const char *text, struct fs_cred *out)
{
	char *user = mem_must_strdup(text), *group = user;
	struct fs_cred c = {.gid = UINT32_MAX};
	bool ok = find_user(strsep(&group, ":"), &c.uid, &c.gid) &&
		  (group ? find_group(group, &c.gid) : c.gid != UINT32_MAX);

	if (ok)
		*out = c;
	mem_free(user);
	return ok;
}

/* Options take numbers in more spellings than ids have: "+7", " 7". */
static int take_number(const char *command, const char *name, const char *text, const char *kind,
		       uint32_t *id)
{
	static const struct parse_rule rule = {PARSE_NUMBER, .max = ID_MAX};
	uint64_t n;

	if (parse_value(&rule, name, text, &n, NULL) != 0)
		return cli_usage(command,
				 "%s must be a number from 0 to %llu or a %s of this machine, not "
				 "\"%s\"", name, ID_MAX, kind, text);
	*id = (uint32_t)n;
	return CLI_OK;
}

int caller_take_user(const char *command, const char *name, const char *text, uint32_t *uid,
		     uint32_t *gid)
{
	return find_user(text, uid, gid) ? CLI_OK : take_number(command, name, text, "user", uid);
}

int caller_take_group(const char *command, const char *name, const char *text, uint32_t *gid)
{
	return find_group(text, gid) ? CLI_OK : take_number(command, name, text, "group", gid);
}

int caller_take_owner(const char *command, const char *text, void *fs_cred)
{
	if (caller_parse(text, fs_cred))
		return CLI_OK;
	return cli_usage(command, "--owner must be UID:GID, as numbers or as names of this machine, not "
			 "\"%s\"", text);
}

struct fs_cred caller_cred(void)
{
	struct fs_cred c = {.uid = geteuid(), .gid = getegid()};

	if (c.uid == 0)
		(void)caller_of_sudo(getenv("SUDO_UID"), getenv("SUDO_GID"), &c);
	return c;
}

char *caller_quoted(const char *word)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
				    "/._-+=:,@%";
	char *out, *o;

	if (*word && word[strspn(word, plain)] == '\0')
		return mem_must_strdup(word);
	out = o = mem_must_alloc(4 * strlen(word) + 3);
	*o++ = '\'';
	for (; *word; word++) {
		if (*word == '\'') {
			memcpy(o, "'\\'", 3); /* ends the quotes, and begins them anew */
			o += 3;
		}
		*o++ = *word;
	}
	*o++ = '\'';
	*o = '\0';
	return out;
}

/* Does the shell start @self when "paxfs" is typed? */
static bool is_on_path(const struct stat *self)
{
	char *path = mem_must_strdup(getenv("PATH") ? getenv("PATH") : ""), *rest = path, *dir;
	bool found = false;

	while (!found && (dir = strsep(&rest, ":")) != NULL) {
		char *file = mem_must_printf("%s/paxfs", dir);
		struct stat st;

		if (dir[0] == '/' && access(file, X_OK) == 0 && stat(file, &st) == 0) {
			mem_free(file);
			found = st.st_dev == self->st_dev && st.st_ino == self->st_ino;
			break; /* the first one counts */
		}
		mem_free(file);
	}
	mem_free(path);
	return found;
}

char *caller_command(void)
{
	char path[PATH_MAX];
	struct stat self;
	ssize_t n = readlink("/proc/self/exe", path, sizeof(path) - 1);

	path[n > 0 ? n : 0] = '\0';
	if (n <= 0 || stat("/proc/self/exe", &self) != 0 || is_on_path(&self))
		return mem_must_strdup("paxfs");
	return caller_quoted(path);
}

const char *caller_sudo(void)
{
	return caller_cred().uid != geteuid() ? "sudo " : "";
}
