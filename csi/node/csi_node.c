/* `paxfs-csi node`: the table of calls, and those that describe the driver. */
#include <csi.pb-c.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/version.h"
#include "csi/csi_addresses.h"
#include "csi/mounts/staged.h"
#include "csi/node/volume_calls.h"

#define REFUSED_NS (3 * NS_PER_S)   /* after kubelet's refusal, until the next try */
#define VERDICT_NS (150 * NS_PER_S) /* kubelet's registration may take two minutes */

/* kubelet tries to register each socket only once. At this time it gets a new one; UINT64_MAX while the
 * driver is registered. The listener shares this memory with the processes of its connections. */
static _Atomic uint64_t *renewal_ns;

static bool create_file(const char *path)
{
	int fd = path ? creat(path, 0644) : -1;

	if (fd >= 0)
		close(fd);
	else if (path)
		log_error("cannot create %s: %s", path, strerror(errno));
	return fd >= 0 || !path;
}

static void become_unregistered(const struct csi_config *c, uint64_t wait_ns)
{
	*renewal_ns = mono_clock_ns() + wait_ns;
	if (c->registered_file)
		(void)unlink(c->registered_file);
}

static bool wants_new_socket(void)
{
	if (mono_clock_ns() < *renewal_ns)
		return false;
	*renewal_ns = mono_clock_ns() + VERDICT_NS;
	return true;
}

/* Without an endpoint in the reply, kubelet goes on using this socket. */
static int get_registration(struct grpc_call *call)
{
	const struct csi_config *c = call->context;
	Csi__PluginInfo info = CSI__PLUGIN_INFO__INIT;
	char *version = "1.0.0";

	become_unregistered(c, VERDICT_NS);
	info.type = "CSIPlugin";
	info.name = (char *)c->name;
	info.n_supported_versions = 1;
	info.supported_versions = &version;
	return grpc_reply(call, &info.base);
}

static int note_registration(struct grpc_call *call)
{
	const Csi__RegistrationStatus *status = call->request;
	const struct csi_config *c = call->context;

	if (!status->plugin_registered) {
		log_error("kubelet has refused the driver: %s", status->error);
		become_unregistered(c, REFUSED_NS);
	} else if (create_file(c->registered_file)) {
		log_info("kubelet has registered the driver");
		*renewal_ns = UINT64_MAX;
	}
	return 0;
}

static int get_identity(struct grpc_call *call)
{
	const struct csi_config *c = call->context;
	Csi__Identity identity = CSI__IDENTITY__INIT;

	identity.name = (char *)c->name;
	identity.vendor_version = PAXFS_VERSION;
	return grpc_reply(call, &identity.base);
}

/* The empty reply means "no controller service" to GetPluginCapabilities, and "ready" to Probe. */
static int get_defaults(struct grpc_call *call)
{
	(void)call;
	return 0;
}

static int get_node(struct grpc_call *call)
{
	const struct csi_config *c = call->context;
	Csi__NodeInfo info = CSI__NODE_INFO__INIT;

	info.node_id = (char *)c->node_id;
	return grpc_reply(call, &info.base);
}

static int get_capabilities(struct grpc_call *call)
{
	static const Csi__Rpc__Type types[] = {
		CSI__RPC__TYPE__STAGE_UNSTAGE_VOLUME, CSI__RPC__TYPE__GET_VOLUME_STATS,
		CSI__RPC__TYPE__VOLUME_CONDITION, CSI__RPC__TYPE__SINGLE_NODE_MULTI_WRITER,
		CSI__RPC__TYPE__VOLUME_MOUNT_GROUP};
	enum { COUNT = sizeof(types) / sizeof(types[0]) };
	Csi__NodeCapabilities all = CSI__NODE_CAPABILITIES__INIT;
	Csi__NodeCapability each[COUNT], *list[COUNT];
	Csi__Rpc rpcs[COUNT];

	for (size_t i = 0; i < COUNT; i++) {
		csi__rpc__init(&rpcs[i]);
		rpcs[i].type = types[i];
		csi__node_capability__init(&each[i]);
		each[i].rpc = &rpcs[i];
		list[i] = &each[i];
	}
	all.n_capabilities = COUNT;
	all.capabilities = list;
	return grpc_reply(call, &all.base);
}

static const struct grpc_method methods[] = {
	{"/pluginregistration.Registration/GetInfo", &csi__empty__descriptor, get_registration},
	{"/pluginregistration.Registration/NotifyRegistrationStatus",
	 &csi__registration_status__descriptor, note_registration},
	{"/csi.v1.Identity/GetPluginInfo", &csi__empty__descriptor, get_identity},
	{"/csi.v1.Identity/GetPluginCapabilities", &csi__empty__descriptor, get_defaults},
	{"/csi.v1.Identity/Probe", &csi__empty__descriptor, get_defaults},
	{"/csi.v1.Node/NodeGetInfo", &csi__empty__descriptor, get_node},
	{"/csi.v1.Node/NodeGetCapabilities", &csi__empty__descriptor, get_capabilities},
	{"/csi.v1.Node/NodeStageVolume", &csi__stage_request__descriptor, volume_call_stage},
	{"/csi.v1.Node/NodePublishVolume", &csi__publish_request__descriptor, volume_call_publish},
	{"/csi.v1.Node/NodeUnpublishVolume", &csi__path_request__descriptor, volume_call_unpublish},
	{"/csi.v1.Node/NodeUnstageVolume", &csi__path_request__descriptor, volume_call_unstage},
	{"/csi.v1.Node/NodeGetVolumeStats", &csi__path_request__descriptor, volume_call_stats},
	{NULL, NULL, NULL},
};

static void serve(void *config)
{
	const struct csi_config *c = config;
	const struct grpc_service service = {methods, c, wants_new_socket};
	struct msg m;
	int listener = grpc_listen(c->socket, &m);

	become_unregistered(c, VERDICT_NS);
	if (listener < 0) {
		log_error("%s", m.text);
		return;
	}
	if (!create_file(c->ready_file))
		return;
	log_info("paxfs-csi " PAXFS_VERSION " listens at %s", c->socket);
	grpc_serve(listener, c->socket, &service);
}

/* kubelet's directory is on the machine's disk, and every manifest mounts it. */
static void keep_addresses(const struct csi_config *c)
{
	const char *end = strstr(c->socket, "/plugins_registry/");
	char *dir = end ? mem_must_printf("%.*s/plugins/%s", (int)(end - c->socket), c->socket, c->name)
			: mem_must_printf("%s/addresses", c->state_dir);

	csi_addresses_keep(c, dir, NULL, NULL);
	mem_free(dir);
}

/* kubelet gives this score only to the critical classes, which preempt. With its default, the kernel
 * would kill the mounts before the pods that use them. */
static void avoid_oom_killer(void)
{
	int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

	if (fd < 0 || write(fd, "-997", 4) < 0)
		log_warn("cannot protect the mounts from the OOM killer: %s", strerror(errno));
	if (fd >= 0)
		close(fd);
}

int csi_node_run(const struct csi_config *c, struct msg *m)
{
	renewal_ns = mmap(NULL, sizeof(*renewal_ns), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
			  -1, 0);
	if (renewal_ns == MAP_FAILED)
		return msg_set(m, ERR_NOMEM, "out of memory");
	become_unregistered(c, VERDICT_NS);
	if (getenv("KUBERNETES_SERVICE_HOST"))
		avoid_oom_killer();
	keep_addresses(c);
	return staged_run(c, serve, (void *)c, m);
}
