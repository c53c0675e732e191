/* paxfs-mirror@STORE.service. Its file only leads to the standby, whose record has the options. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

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

static void add_path(struct buf *text, const char *variable)
{
	const char *value = getenv(variable);
	char path[PATH_MAX];

	if (!value || !realpath(value, path))
		return;
	buf_add_slice(text, slice_str(variable));
	buf_add_slice(text, slice_str("=\""));
	for (const char *p = path; *p; p++) {
		if (strchr("\"\\`$", *p))
			buf_add_u8(text, '\\');
		buf_add(text, p, 1);
	}
	buf_add_slice(text, slice_str("\"\n"));
}

int mirror_service_install(const struct cli_session *s, const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	struct names n = names_of(store);
	struct service_file file = {.dir = SERVICE_SETTINGS, .name = n.settings};
	struct buf paths = BUF_INIT;
	int rc = CLI_OK;
	char *text;

	add_path(&paths, "PAXFS_KEY_DIR");
	add_path(&paths, "PAXFS_KEY_FILE");
	buf_add_u8(&paths, 0);
	buf_must(&paths);
	file.text = text = mem_must_printf("PAXFS_ENDPOINTS=%s\n%s", s->keyring->endpoints,
					   (const char *)paths.data);
	if (service_has_file(file.dir, file.name) && service_ctl("stop", n.unit))
		rc = settings_file_replace(file.dir, file.name, text);
	if (rc == CLI_OK)
		rc = service_install(n.unit, &file, 1);
	if (rc == CLI_OK)
		fputs("`paxfs mirror` shows its progress\n", stderr);
	buf_release(&paths);
	mem_free(text);
	return rc;
}

int mirror_service_remove(const uint8_t store[KV_CLUSTER_ID_SIZE])
{
	struct names n = names_of(store);

	if (geteuid() != 0 || !service_has_file(SERVICE_SETTINGS, n.settings))
		return CLI_OK; /* a service that remains ends by itself */
	if (!service_ctl("disable", n.unit) || !service_ctl("stop", n.unit))
		return cli_error(CLI_FAILED, "cannot stop %s", n.unit);
	return settings_file_replace(SERVICE_SETTINGS, n.settings, "");
}
