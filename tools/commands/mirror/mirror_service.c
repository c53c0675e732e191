/* paxfs-mirror@STORE.service. Its file only leads to the standby, whose record has the options. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"
#include "tools/commands/deploy/service.h"
#include "tools/commands/mirror/cmd_mirror.h"

struct names {
	char unit[40], settings[32];
};

static struct names names_of(const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	struct names n;
	char id[33];

	cluster_id_text(store, id);
	snprintf(n.unit, sizeof(n.unit), "paxfs-mirror@%.8s.service", id);
	snprintf(n.settings, sizeof(n.settings), "mirror-%.8s.conf", id);
	return n;
}

int mirror_service_check(const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	struct names n = names_of(store);

	return service_check(n.unit);
}

static const char *path_in(const char *variable, char out[PATH_MAX])
{
	const char *value = getenv(variable);

	return value && realpath(value, out) ? out : "";
}

int mirror_service_install(const struct cli_session *s, const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	static const char *const keys[] = {"PAXFS_ENDPOINTS", "PAXFS_KEY_DIR", "PAXFS_KEY_FILE"};
	struct names n = names_of(store);
	struct service_file file = {.dir = SERVICE_SETTINGS, .name = n.settings};
	bool exists = file_exists(file.dir, file.name);
	struct buf text = BUF_INIT;
	char path[PATH_MAX];
	int rc = CLI_OK;

	if (exists && !service_ctl("stop", n.unit))
		return cli_error(CLI_FAILED, "cannot stop %s", n.unit);
	for (size_t i = 0; rc == CLI_OK && i < sizeof(keys) / sizeof(keys[0]); i++) {
		const char *value = i == 0 ? s->keyring->endpoints : path_in(keys[i], path);
		char *line = settings_file_line(keys[i], value);

		buf_add_slice(&text, slice_str(line));
		mem_free(line);
		if (exists)
			rc = settings_file_set(file.dir, file.name, keys[i], value);
	}
	buf_add_u8(&text, 0);
	buf_must(&text);
	file.text = (const char *)text.data;
	if (rc == CLI_OK)
		rc = service_install(n.unit, &file, 1);
	if (rc == CLI_OK)
		fputs("`paxfs mirror` shows its progress\n", stderr);
	buf_release(&text);
	return rc;
}

int mirror_service_remove(const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	struct names n = names_of(store);

	if (geteuid() != 0 || !file_exists(SERVICE_SETTINGS, n.settings))
		return CLI_OK; /* a service that remains ends by itself */
	if (!service_ctl("disable", n.unit) || !service_ctl("stop", n.unit))
		return cli_error(CLI_FAILED, "cannot stop %s", n.unit);
	return settings_file_replace(SERVICE_SETTINGS, n.settings, "");
}
