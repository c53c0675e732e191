/* Names of hosts, users and groups. The static glibc knows the files of /etc, and DNS. For the
 * other sources of nsswitch.conf, such as LDAP or mDNS, this file asks the machine's getent(1). */
#include <grp.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/child.h"

#define WRAP(name)                                                                                 \
	typeof(name) static_##name __asm__("__wrap_" #name), glibc_##name __asm__("__real_" #name)
WRAP(getpwnam);
WRAP(getpwuid);
WRAP(getgrnam);
WRAP(getgrgid);
WRAP(getaddrinfo);

/* The caller closes the answer, which may be empty. NULL: there is none. */
static FILE *ask(const char *database, const char *key)
{
	const char *argv[] = {"getent", database, key, NULL};
	int fd = key[0] == '-' ? -1 : memfd_create("getent", MFD_CLOEXEC);
	FILE *answer = NULL;

	if (fd < 0)
		return NULL;
	(void)child_run(argv, fd, CHILD_NULL); /* its status is lost if SIGCHLD is ignored */
	if (lseek(fd, 0, SEEK_SET) == 0)
		answer = fdopen(fd, "r");
	if (!answer)
		close(fd);
	return answer;
}

/* getent would take such a name for an id. */
static bool is_number(const char *name)
{
	return name[strspn(name, " \t+-0123456789")] == '\0';
}

static struct passwd *ask_user(const char *key)
{
	FILE *answer = ask("passwd", key);
	/* cppcheck-suppress fgetpwentCalled ; getpwnam() has a static result, too */
	struct passwd *user = answer ? fgetpwent(answer) : NULL;

	if (answer)
		fclose(answer);
	return user;
}

static struct group *ask_group(const char *key)
{
	FILE *answer = ask("group", key);
	/* cppcheck-suppress fgetgrentCalled ; getgrnam() has a static result, too */
	struct group *group = answer ? fgetgrent(answer) : NULL;

	if (answer)
		fclose(answer);
	return group;
}

struct passwd *static_getpwnam(const char *name)
{
	struct passwd *user = glibc_getpwnam(name);

	return user || is_number(name) ? user : ask_user(name);
}

struct group *static_getgrnam(const char *name)
{
	struct group *group = glibc_getgrnam(name);

	return group || is_number(name) ? group : ask_group(name);
}

struct passwd *static_getpwuid(uid_t uid)
{
	struct passwd *user = glibc_getpwuid(uid);
	char key[16];

	snprintf(key, sizeof(key), "%u", uid);
	return user ? user : ask_user(key);
}

struct group *static_getgrgid(gid_t gid)
{
	struct group *group = glibc_getgrgid(gid);
	char key[16];

	snprintf(key, sizeof(key), "%u", gid);
	return group ? group : ask_group(key);
}

/* getent prints each address once for each type of socket. freeaddrinfo() frees joined lists. */
int static_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
		       struct addrinfo **out)
{
	int status = glibc_getaddrinfo(host, service, hints, out);
	struct addrinfo numeric = hints ? *hints : (struct addrinfo){0}, **end = out;
	FILE *answer =
		status && host && !(numeric.ai_flags & AI_NUMERICHOST) ? ask("ahosts", host) : NULL;
	char address[64], type[8];

	if (!answer)
		return status;
	numeric.ai_flags |= AI_NUMERICHOST;
	while (fscanf(answer, "%63s %7s%*[^\n]", address, type) == 2)
		if (strcmp(type, "STREAM") == 0 &&
		    glibc_getaddrinfo(address, service, &numeric, end) == 0)
			while (*end)
				end = &(*end)->ai_next;
	fclose(answer);
	return end == out ? status : 0;
}
