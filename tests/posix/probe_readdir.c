#include <dirent.h>

#include "tests/posix/probe.h"

static unsigned entries(DIR *d)
{
	unsigned n = 0;

	while (readdir(d))
		n++;
	return n;
}

static void lists_all(void)
{
	char name[16];
	DIR *d;

	for (int i = 0; i < 500; i++) {
		snprintf(name, sizeof(name), "f%d", i);
		touch(name);
	}
	d = opendir(see("."));
	WANT(d);
	WANT_EQ(entries(d), 502);
	rewinddir(d);
	DOES(unlink("f7"));
	WANT_EQ(entries(d), 501);
	closedir(d);
}

static void types_and_numbers(void)
{
	struct dirent *e;
	DIR *d;

	touch("f");
	DOES(mkdir("d", 0755));
	DOES(symlink("f", "l"));
	d = opendir(see("."));
	while ((e = readdir(d))) {
		if (strcmp(e->d_name, "f") == 0)
			WANT(e->d_type == DT_REG && e->d_ino == seen("f").st_ino);
		if (strcmp(e->d_name, "d") == 0)
			WANT_EQ(e->d_type, DT_DIR);
		if (strcmp(e->d_name, "l") == 0)
			WANT_EQ(e->d_type, DT_LNK);
	}
	closedir(d);
}

static void goes_on_where_it_was(void)
{
	char name[16], first[256] = "";
	struct dirent *e;
	long at = 0;
	DIR *d;

	for (int i = 0; i < 50; i++) {
		snprintf(name, sizeof(name), "f%d", i);
		touch(name);
	}
	d = opendir(see("."));
	for (int i = 0; i < 20; i++)
		WANT(readdir(d));
	at = telldir(d);
	e = readdir(d);
	WANT(e);
	if (e)
		snprintf(first, sizeof(first), "%s", e->d_name);
	(void)entries(d);
	seekdir(d, at);
	e = readdir(d);
	WANT(e && strcmp(e->d_name, first) == 0);
	closedir(d);
}

/* Positions mean the same entry, also when names come and go. */
static void goes_back_and_forth(void)
{
	char name[16], there[3][32];
	long at[3];
	struct dirent *e;
	DIR *d;

	for (int i = 0; i < 300; i++) {
		snprintf(name, sizeof(name), "f%d", i);
		touch(name);
	}
	d = opendir(see("."));
	for (int i = 0; i < 3; i++) {
		for (int k = 0; k < 70; k++)
			WANT(readdir(d));
		at[i] = telldir(d);
		e = readdir(d);
		snprintf(there[i], sizeof(there[i]), "%.31s", e ? e->d_name : "");
	}
	for (int i = 0; i < 100; i++) { /* new ones between them */
		snprintf(name, sizeof(name), "g%d", i);
		touch(name);
	}
	for (int i = 0; i < 3; i++) {
		seekdir(d, at[2 - i]);
		do /* one that came meanwhile may stand before it */
			e = readdir(d);
		while (e && e->d_name[0] == 'g');
		WANT(e && strcmp(e->d_name, there[2 - i]) == 0);
		(void)entries(d);
	}
	closedir(d);
}

/* Else the C library of a 32-bit program answers EOVERFLOW, and many a program lists nothing. */
static void fits_32_bits(void)
{
	struct dirent *e;
	char name[16];
	DIR *d;

	for (int i = 0; i < 300; i++) {
		snprintf(name, sizeof(name), "f%d", i);
		touch(name);
	}
	d = opendir(see("."));
	while ((e = readdir(d)) != NULL)
		WANT(e->d_ino <= UINT32_MAX && e->d_off >= 0 && e->d_off <= INT32_MAX);
	closedir(d);
}

static void of_a_removed_directory(void)
{
	DIR *d;

	DOES(mkdir("d", 0755));
	d = opendir("d");
	DOES(rmdir(see("d")));
	WANT_EQ(entries(d), 0);
	closedir(d);
}

static long nothing(void) { return opendir("d") ? 0 : -1; }
static long a_file(void) { return touch("f"), opendir("f") ? 0 : -1; }

static long without_permission(void)
{
	DOES(mkdir("d", 0711));
	become(1000, 1000);
	return opendir(see("d")) ? 0 : -1;
}

static const struct probe_case cases[] = {
	OK(lists_all),
	OK(types_and_numbers),
	OK(goes_on_where_it_was),
	OK_HERE(goes_back_and_forth), /* ext4 does not list new ones, or twice */
	OK_HERE(fits_32_bits),
	OK(of_a_removed_directory),
	FAILS(nothing, ENOENT),
	FAILS(a_file, ENOTDIR),
	FAILS(without_permission, EACCES),
};
PROBE_SUITE(readdir);
