#include "kv/datadir/datadir_identity.h"

#include "base/codec.h"
#include "base/err.h"
#include "kv/roster/roster.h"

int datadir_malformed(const struct datadir *d, const char *name, struct msg *m)
{
	return msg_set(m, ERR_CORRUPT, "%s/%s: malformed", d->path, name);
}

int datadir__identity_read(struct datadir *d, uint32_t node, struct msg *m)
{
	return datadir__identity_read_file(d, DATADIR_NODE, node, m);
}

int datadir_inspect_copy(struct datadir *d)
{
	return datadir__identity_read_file(d, DATADIR_NODE_COPY, 0, NULL);
}

int datadir__identity_read_file(struct datadir *d, const char *name, uint32_t node, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec dec;
	bool has_level;
	int err = datadir_read(d, name, &b, m);

	if (!err) {
		dec_init(&dec, buf_slice(&b));
		d->node = (uint32_t)dec_u64_max(&dec, NODES_MAX - 1);
		d->birth = dec_u64(&dec);
		d->created_ns = dec_u64(&dec);
		has_level = dec_rest(&dec).len > 0; /* releases up to 0.7.0 omit level 1 */
		d->level = has_level ? dec_u32(&dec) : 1;
		d->is_new_store = has_level && d->level == 1;
		d->closed = dec_rest(&dec).len > 0 && dec_bool(&dec);
		if (d->level > KV_LEVEL)
			err = msg_set(m, ERR_UNSUPPORTED, "%s needs a newer paxfs, of level %u", d->path,
				      d->level);
		else if (dec_end(&dec) != 0 || d->level == 0 || (d->node == 0 && d->level == 1))
			err = datadir_malformed(d, DATADIR_NODE, m);
		else if (d->node == 0 && node != DATADIR_NODE_LATER)
			err = msg_set(m, ERR_IDENTITY,
				      "%s has not joined yet: start it with --join and without --id, or "
				      "use an empty directory", d->path);
		else if (node && node != DATADIR_NODE_LATER && node != d->node)
			err = msg_set(m, ERR_IDENTITY,
				      "%s is the data directory of node %u, not of node %u",
				      d->path, d->node, node);
	}
	buf_release(&b);
	return err;
}

int datadir_identity_update(struct datadir *d, uint32_t node, uint32_t level, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err;

	enc_u64(&b, node);
	enc_u64(&b, d->birth);
	enc_u64(&b, d->created_ns);
	enc_u64(&b, level);
	if (d->closed)
		enc_bool(&b, true);
	if (buf_ok(&b))
		err = datadir_write(d, DATADIR_NODE, buf_slice(&b), m);
	else
		err = msg_set(m, ERR_NOMEM, "cannot write %s/%s: out of memory", d->path, DATADIR_NODE);
	buf_release(&b);
	if (err)
		return err;
	d->node = node;
	d->level = level;
	d->is_new_store = level == 1;
	return 0;
}

int datadir_identity_close(struct datadir *d, struct msg *m)
{
	int err;

	if (d->closed)
		return 0;
	d->closed = true;
	err = datadir_identity_update(d, d->node, d->level, m);
	d->closed = err == 0;
	return err;
}

int datadir__identity_write(struct datadir *d, uint32_t node, uint64_t birth, uint64_t wall_ns,
			    struct msg *m)
{
	if (node == 0)
		return msg_set(m, ERR_INVAL,
			       "%s is empty: for an existing node, mount its --data disk, or follow "
			       "docs/recover/dead-disk.md if that is lost; a new node needs "
			       "--id or --join",
			       d->path);
	d->birth = birth ? birth : 1; /* 0 stands for "unknown" */
	d->created_ns = wall_ns;
	d->created = true;
	if (node == DATADIR_NODE_LATER)
		return datadir_identity_update(d, 0, KV_LEVEL_FLOOR, m);
	return datadir_identity_update(d, node, 1, m);
}
