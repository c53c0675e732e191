#include "tools/keys/pins.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "tools/cli/cli.h"
#include "tools/keys/own_file.h"

#define ADDRESSES_MAX 65536u /* bytes; beyond that, the cluster's id alone finds the pin */
#define FILE_MAX      (ADDRESSES_MAX + 1024u)
#define SUFFIX	      ".pin"

char *pin_text(const struct pin *p)
{
	char who[NET_KEY_TEXT_SIZE], id[33], *lines, *text;

	if (net_public_is_set(&p->of.key))
		net_public_format(&p->of.key, who);
	else
		snprintf(who, sizeof(who), "%u", p->runner);
	cluster_id_text(p->of.cluster, id);
	lines = mem_must_printf("%s\n%s\n%s\n", who, id, p->addresses);
	text = mem_must_printf("%s%08x\n", lines, crc32c(0, lines, strlen(lines)));
	mem_free(lines);
	return text;
}

static bool parse(const char *text, struct pin *p)
{
	char *copy = mem_must_strdup(text), *rest = copy, *again;
	const char *who = strsep(&rest, "\n"), *id = strsep(&rest, "\n");
	const char *addresses = strsep(&rest, "\n");
	uint64_t uid = 0;
	bool ok = rest && cluster_id_parse(id, p->of.cluster) &&
		  (net_public_parse(who, &p->of.key) || cli_parse_u64(who, 0, UINT32_MAX, &uid));

	if (ok) {
		p->runner = (uint32_t)uid;
		p->addresses = mem_must_strdup(addresses);
		again = pin_text(p);
		ok = strcmp(again, text) == 0;
		mem_free(again);
	}
	mem_free(copy);
	return ok;
}

static struct pin *append(struct pins *all)
{
	all->v = mem_must_realloc(all->v, sizeof(*all->v) * (all->count + 1));
	return memset(&all->v[all->count++], 0, sizeof(*all->v));
}

static bool load_one(int dir, const char *name, struct pins *all)
{
	int fd = own_file_open(dir, name, O_RDONLY);
	struct pin *p;
	char *text;
	bool ok;

	if (fd < 0)
		return errno == ENOENT;
	p = append(all);
	text = mem_must_alloc(FILE_MAX + 1);
	ok = snprintf(p->name, sizeof(p->name), "%s", name) < (int)sizeof(p->name) &&
	     read(fd, text, FILE_MAX) > 0 && parse(text, p);
	mem_free(text);
	close(fd);
	return ok;
}

int pins_load(const char *path, struct pins *out, struct msg *m)
{
	int fd = own_file_open(AT_FDCWD, path, O_RDONLY | O_DIRECTORY), err = 0;
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);

	if (!dir) {
		msg_set(m, 0, "the keyring %s: %s", path,
			errno == EPERM ? "it must be yours, with mode 700" : strerror(errno));
		if (fd >= 0)
			close(fd);
		return ERR_PERM;
	}
	for (const struct dirent *e; !err && (e = readdir(dir)) != NULL;) {
		const char *dot = strrchr(e->d_name, '.');

		if (dot && strcmp(dot, SUFFIX) == 0 && !load_one(fd, e->d_name, out))
			err = msg_set(m, ERR_CORRUPT,
				      "%s/%s is damaged, or others may write it: restore it, or remove "
				      "it and run `paxfs access use` again", path, e->d_name);
	}
	closedir(dir);
	return err;
}

void pins_release(struct pins *all)
{
	for (uint32_t i = 0; i < all->count; i++)
		mem_free(all->v[i].addresses);
	mem_free(all->v);
	*all = (struct pins){0};
}

static void name_of(const struct net_public *cluster, char out[PIN_NAME_SIZE])
{
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(cluster, key);
	key[strcspn(key, ":")] = '-';
	snprintf(out, PIN_NAME_SIZE, "%s" SUFFIX, key);
}

struct pin *pins_find(const struct pins *all, const struct net_public *cluster)
{
	char name[PIN_NAME_SIZE];

	name_of(cluster, name);
	for (struct pin *p = all->v; p && p < all->v + all->count; p++)
		if (net_public_same(&p->of.key, cluster) || strcmp(p->name, name) == 0)
			return p;
	return NULL;
}

struct pin *pins_of(struct pins *all, const struct net_public *cluster)
{
	struct pin *p = pins_find(all, cluster);

	if (p)
		return p;
	p = append(all);
	p->of.key = *cluster;
	p->addresses = mem_must_strdup("");
	name_of(cluster, p->name);
	return p;
}

const struct pin *pins_at(const struct pins *all, const char *addresses, const struct net_public *but)
{
	for (uint32_t i = 0; i < all->count; i++) {
		const struct pin *p = &all->v[i];

		if (net_public_is_set(&p->of.key) && !net_public_same(&p->of.key, but) &&
		    address_list_overlaps(addresses, p->addresses))
			return p;
	}
	return NULL;
}

bool pins_extend(const struct pins *all, struct pin *p, const char *addresses)
{
	char address[ADDRESS_SIZE_MAX];
	bool grown = false;

	while (address_list_next(&addresses, address) && strlen(p->addresses) < ADDRESSES_MAX)
		if (!pins_at(all, address, &p->of.key))
			grown |= address_list_add(&p->addresses, address);
	return grown;
}

bool pin_strip(struct pin *p, const char *addresses)
{
	char address[ADDRESS_SIZE_MAX], *before = p->addresses;

	if (!address_list_overlaps(addresses, before))
		return false;
	p->addresses = mem_must_strdup("");
	for (const char *rest = before; address_list_next(&rest, address);)
		if (!address_list_overlaps(addresses, address))
			address_list_add(&p->addresses, address);
	mem_free(before);
	return true;
}

int pin_save(const struct pin *p, const char *dir, struct msg *m)
{
	char *text = pin_text(p);
	int error = own_file_replace(dir, p->name, p->addresses[0] ? text : "");

	mem_free(text);
	return error ? msg_set(m, ERR_IO, "cannot write %s/%s: %s", dir, p->name, strerror(error)) : 0;
}
