#include "kv/node/block_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/disk_id.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "kv/datadir/block_dir.h"
#include "kv/node/status/node_vitals.h"

#define STALL_NS   (KV_BLOCKS_STALL_S * NS_PER_S)
#define REFUSED_NS (5 * NS_PER_S)  /* a disk that has refused growth counts as full so long */
#define FAILING_NS (10 * NS_PER_S) /* of other errors in a row; a lack of descriptors may pass */

#define WARY_PUTS 2048u		/* fill two flushes, so each restart is followed by progress */

struct disk_call { /* on its thread's stack */
	TAILQ_ENTRY(disk_call) link;
	struct block_disk *disk;
	uint64_t began_ns;
	_Atomic bool reads;
};

struct block_disk {
	struct cell_device device;
	struct cell_device *files;
	const struct datadir *data;
	const struct kv_node_config *cfg;
	struct block_dir dir;
	uint64_t id;
	bool stalls, data_stalls; /* as the log last said */
	uint64_t relieved_ns;
	_Atomic uint64_t full_until_ns, refuses_until_ns;
	_Atomic uint32_t wary_puts; /* so many further puts are synced at once; one thread puts */
	uint64_t failing_ns; /* since when growth fails, or 0; of the thread that backs */
	pthread_mutex_t lock;
	TAILQ_HEAD(, disk_call) calls; /* the oldest first */
};

/* Otherwise each replica would count as damaged, and its repair would fill the other disk. */
static void die_if_gone(const struct block_disk *d)
{
	if (!block_dir_is_gone(&d->dir, d->data))
		return;
	if (errno != ENOENT)
		logger_die("a disk has failed: cannot follow %s/%s to %s: %s",
			   d->data->path, DATADIR_BLOCKS, d->dir.path, strerror(errno));
	logger_die("the --blocks disk is missing: %s/%s no longer leads to %s",
		   d->data->path, DATADIR_BLOCKS, d->dir.path);
}

/* ---- the device ---- */

static struct cell_device *begin(struct cell_device *device, struct disk_call *call)
{
	struct block_disk *d = container_of(device, struct block_disk, device);

	pthread_mutex_lock(&d->lock);
	*call = (struct disk_call){.disk = d, .began_ns = mono_clock_ns()};
	TAILQ_INSERT_TAIL(&d->calls, call, link);
	pthread_mutex_unlock(&d->lock);
	return d->files;
}

static int end(struct disk_call *call, int err, struct msg *m)
{
	struct block_disk *d = call->disk;

	pthread_mutex_lock(&d->lock);
	TAILQ_REMOVE(&d->calls, call, link);
	pthread_mutex_unlock(&d->lock);
	if (!err || err == ERR_BUSY)
		return err;
	die_if_gone(d);
	return msg_wrap(m, err, "the --blocks disk");
}

static int disk_list(struct cell_device *device, cell_device_each *each, void *ctx, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);
	int err = files->ops->list(files, each, ctx, m);

	device->writable = files->writable;
	return end(&call, err, m);
}

/* While the files cannot grow, blocks go to the other disk. That must not last. */
static int note_growth(struct block_disk *d, int err, const struct msg *m)
{
	uint64_t now_ns = mono_clock_ns();

	if (err == ERR_NOSPACE) /* statvfs() shows neither a quota nor a lack of inodes as bytes */
		d->full_until_ns = now_ns + REFUSED_NS;
	if (!err || err == ERR_NOSPACE)
		d->failing_ns = 0;
	else if (!d->failing_ns)
		d->failing_ns = now_ns;
	else if (now_ns - d->failing_ns >= FAILING_NS)
		logger_die("%s", m ? m->text : err_text(err));
	return err;
}

static int disk_back(struct cell_device *device, uint32_t cell, uint32_t count, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	/* Without the link, this call would make a directory in its place. */
	die_if_gone(call.disk);
	return note_growth(call.disk, end(&call, files->ops->back(files, cell, count, m), m), m);
}

static int disk_punch(struct cell_device *device, uint32_t cell, uint32_t count, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	return end(&call, files->ops->punch(files, cell, count, m), m);
}

static int disk_remove(struct cell_device *device, uint32_t file, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	return end(&call, files->ops->remove(files, file, m), m);
}

static int disk_write(struct cell_device *device, uint32_t cell, const void *const *blocks,
		      uint32_t count, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	return end(&call, files->ops->write(files, cell, blocks, count, m), m);
}

static int disk_sync(struct cell_device *device, uint32_t file, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	die_if_gone(call.disk); /* the writes may have gone elsewhere */
	return end(&call, files->ops->sync(files, file, m), m);
}

static int disk_read(struct cell_device *device, uint32_t cell, void *const *blocks, uint32_t count,
		     bool from_disk)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);

	call.reads = true;
	return end(&call, files->ops->read(files, cell, blocks, count, from_disk), NULL);
}

/* The caller still has the block if this sync fails (cell/README.md, "A sync without space"). */
static int sync_wary_put(struct block_disk *d, struct msg *m)
{
	int err = d->files->ops->sync_puts(d->files, m);

	if (err)
		d->wary_puts = WARY_PUTS;
	else if (--d->wary_puts == 0)
		(void)unlinkat(d->data->fd, DATADIR_BLOCKS_FULL, 0);
	return err;
}

static int put_unless_refused(struct block_disk *d, uint32_t cell, const void *block, struct msg *m)
{
	int err;

	if (mono_clock_ns() < d->refuses_until_ns)
		return msg_set(m, ERR_NOSPACE, "%s has no space left", d->dir.path);
	err = d->files->ops->put(d->files, cell, block, m);
	if (!err && d->wary_puts > 0)
		err = sync_wary_put(d, m);
	if (err == ERR_NOSPACE)
		d->full_until_ns = d->refuses_until_ns = mono_clock_ns() + REFUSED_NS;
	return err;
}

static int disk_put(struct cell_device *device, uint32_t cell, const void *block, struct msg *m)
{
	struct disk_call call;

	(void)begin(device, &call);
	return end(&call, put_unless_refused(call.disk, cell, block, m), m);
}

/* Only the log still has the blocks. Returns if the process cannot restart itself. */
static void restart_warily(const struct block_disk *d)
{
	int fd = openat(d->data->fd, DATADIR_BLOCKS_FULL, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd < 0)
		return;
	close(fd);
	if (!d->cfg->restart)
		return;
	log_error("the --blocks disk is full: %s has no space for a sync; this node restarts",
		  d->dir.path);
	d->cfg->restart(d->cfg->ctx);
}

static int disk_sync_puts(struct cell_device *device, struct msg *m)
{
	struct disk_call call;
	struct cell_device *files = begin(device, &call);
	int err;

	die_if_gone(call.disk);
	err = end(&call, call.disk->wary_puts > 0 ? 0 : files->ops->sync_puts(files, m), m);
	if (err == ERR_NOSPACE)
		restart_warily(call.disk);
	return err;
}

static void disk_free(struct cell_device *device)
{
	struct block_disk *d = container_of(device, struct block_disk, device);

	cell_device_free(d->files);
	block_dir_close(&d->dir, d->data);
	pthread_mutex_destroy(&d->lock);
	mem_free(d);
}

/* ---- for the node ---- */

int block_disk_open(struct datadir *data, const struct kv_node_config *cfg, struct block_disk **out,
		    struct msg *m)
{
	static const struct cell_device_ops ops = {
		disk_list, disk_back, disk_punch, disk_remove, disk_write,
		disk_sync, disk_read, disk_free,  disk_put,    disk_sync_puts};
	struct block_disk *d;
	struct block_dir dir;
	int err = block_dir_open(data, cfg->blocks, &dir, m);

	if (err) {
		data->abandoned = true;
		block_dir_close(&dir, data);
	}
	if (!dir.path)
		return err;
	d = mem_must_alloc(sizeof(*d));
	d->data = data;
	d->cfg = cfg;
	d->dir = dir;
	d->wary_puts = faccessat(data->fd, DATADIR_BLOCKS_FULL, F_OK, 0) == 0 ? WARY_PUTS : 0;
	d->id = disk_id(dir.path);
	d->files = cell_device_dir(data->path, DATADIR_BLOCKS);
	cell_device_dir_on_hard_disk(d->files);
	d->device = (struct cell_device){&ops, d->files->writable};
	pthread_mutex_init(&d->lock, NULL);
	TAILQ_INIT(&d->calls);
	if (d->id == disk_id(data->path))
		log_warn("%s lies on the --data disk: is the --blocks disk mounted?", dir.path);
	*out = d;
	return 0;
}

struct cell_device *block_disk_device(struct block_disk *d)
{
	return &d->device;
}

struct block_disk_look block_disk_look(struct block_disk *d)
{
	struct block_disk_look look = {.path = d->dir.path, .id = d->id};
	bool stalled = d->stalls;
	struct statvfs v;

	die_if_gone(d);
	if (fstatvfs(d->dir.fd, &v) != 0)
		logger_die("the --blocks disk has failed: %s tells no size", look.path);
	look.total = (uint64_t)v.f_blocks * v.f_frsize;
	look.free = mono_clock_ns() < d->full_until_ns ? 0 : (uint64_t)v.f_bavail * v.f_frsize;
	look.refuses_puts = mono_clock_ns() < d->refuses_until_ns;
	pthread_mutex_lock(&d->lock);
	if (!TAILQ_EMPTY(&d->calls))
		look.stall_ns = mono_clock_ns() - TAILQ_FIRST(&d->calls)->began_ns;
	pthread_mutex_unlock(&d->lock);
	d->stalls = look.stall_ns >= STALL_NS;
	if (d->stalls && !stalled)
		log_warn("the --blocks disk stalls: a call to %s has waited for %d s", look.path,
			 KV_BLOCKS_STALL_S);
	else if (stalled && !d->stalls)
		log_info("the --blocks disk answers again");
	return look;
}

bool block_disk_wants_relief(struct block_disk *d)
{
	uint64_t now_ns = mono_clock_ns();
	const struct disk_call *call;
	bool hangs = false;

	if (now_ns < d->relieved_ns + STALL_NS)
		return false;
	pthread_mutex_lock(&d->lock);
	TAILQ_FOREACH(call, &d->calls, link)
		hangs |= call->reads && call->began_ns + STALL_NS <= now_ns;
	pthread_mutex_unlock(&d->lock);
	if (hangs)
		d->relieved_ns = now_ns;
	return hangs;
}

void block_disk_note_data_stall(struct block_disk *d, uint64_t stall_ns)
{
	bool stalled = d->data_stalls;

	d->data_stalls = stall_ns >= STALL_NS;
	if (d->data_stalls && !stalled)
		log_warn("the --data disk stalls: a write to %s has waited for %d s", d->data->path,
			 KV_BLOCKS_STALL_S);
	else if (stalled && !d->data_stalls)
		log_info("the --data disk answers again");
}
