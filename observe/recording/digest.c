#include "observe/recording/digest.h"

#include "base/err.h"

#define RECORD_SIZE_MAX 1024u
#define MAPPED_SIZE_MAX (1 + DIGEST_MAPPED_MAX * 2 * 9)
#define TXNS_SIZE_MAX	((DIGEST_TXNS + 2) * 9) /* with the loss behind them */
#define FENCED_SIZE_MAX (sizeof(struct digest_fenced) + 16) /* of each; with a share of the count */
#define MODE_SIZE_MAX	48u
#define TAIL_SIZE_MAX	(MAPPED_SIZE_MAX + TXNS_SIZE_MAX + MODE_SIZE_MAX)
#define RECORDS_END	(DIGEST_SIZE_MAX - RECORD_SIZE_MAX - TAIL_SIZE_MAX)

void digest_load_add(struct digest_load *sum, const struct digest_load *more)
{
	sum->calls += more->calls;
	sum->ns += more->ns;
	sum->read_bytes += more->read_bytes;
	sum->written_bytes += more->written_bytes;
}

static void enc_load(struct buf *out, const struct digest_load *l)
{
	enc_u64(out, l->calls);
	enc_u64(out, l->ns);
	enc_u64(out, l->read_bytes);
	enc_u64(out, l->written_bytes);
}

static void dec_load(struct dec *d, struct digest_load *l)
{
	l->calls = dec_u64(d);
	l->ns = dec_u64(d);
	l->read_bytes = dec_u64(d);
	l->written_bytes = dec_u64(d);
}

/* People who may see no names see these, so they hold no free text. */
static void dec_word(struct dec *d, char *out, size_t size)
{
	dec_text(d, out, size);
	if (!d->err && out[strspn(out, "abcdefghijklmnopqrstuvwxyz0123456789_.+~-")])
		dec_fail(d);
}

static void enc_record(struct buf *out, const struct trace_record *r)
{
	enc_u64(out, r->id);
	enc_u64(out, r->begin_ns);
	enc_u64(out, r->ns);
	enc_bool(out, r->running);
	enc_str(out, r->call);
	enc_str(out, r->path);
	enc_u64(out, r->wait_count);
	for (uint32_t i = 0; i < r->wait_count; i++)
		trace_wait_encode(out, &r->waits[i]);
}

static void dec_record(struct dec *d, uint64_t now_ns, struct trace_record *r)
{
	r->group = 0;
	r->id = dec_u64(d);
	r->begin_ns = dec_u64_max(d, now_ns);
	r->ns = dec_u64_max(d, now_ns - r->begin_ns);
	r->running = dec_bool(d);
	dec_word(d, r->call, sizeof(r->call));
	dec_text(d, r->path, sizeof(r->path));
	r->wait_count = dec_count(d, TRACE_WAITS_MAX);
	for (uint32_t i = 0; i < r->wait_count; i++)
		trace_wait_decode(d, &r->waits[i]);
}

static void enc_fenced(struct buf *out, const struct digest *g)
{
	enc_u64(out, g->fenced_count);
	for (const struct digest_fenced *f = g->fenced; f < g->fenced + g->fenced_count; f++) {
		enc_u64(out, f->inode);
		enc_u64(out, f->start);
		enc_u64(out, f->end);
		enc_u64(out, f->pid);
		enc_bool(out, f->flock);
		enc_str(out, f->process);
		enc_str(out, f->path);
	}
}

static void dec_fenced(struct dec *d, struct digest *g)
{
	g->fenced_count = dec_count(d, DIGEST_FENCED_MAX);
	for (struct digest_fenced *f = g->fenced; f < g->fenced + g->fenced_count; f++) {
		f->inode = dec_u64_max(d, INT64_MAX);
		f->start = dec_u64_max(d, INT64_MAX);
		f->end = dec_u64(d);
		f->pid = dec_u32(d);
		f->flock = dec_bool(d);
		dec_text(d, f->process, sizeof(f->process));
		dec_text(d, f->path, sizeof(f->path));
	}
}

static void enc_mode(struct buf *out, const struct digest *g)
{
	enc_str(out, g->cache);
	enc_bool(out, g->read_only);
	if (g->notify_full)
		enc_u64(out, g->notify_full);
}

static void dec_mode(struct dec *d, struct digest *g)
{
	dec_word(d, g->cache, sizeof(g->cache));
	g->read_only = dec_bool(d);
	g->notify_full = dec_rest(d).len ? dec_u64_max(d, INT64_MAX) : 0;
}

bool digest_has_txns(const struct digest *g)
{
	for (uint32_t i = 0; i < DIGEST_TXNS; i++)
		if (g->txns[i] != 0)
			return true;
	return false;
}

void digest_encode(struct buf *out, const struct digest *g)
{
	size_t records_end = RECORDS_END - g->fenced_count * FENCED_SIZE_MAX;

	enc_str(out, g->name);
	enc_str(out, g->version);
	enc_u64(out, g->instance);
	enc_u64(out, g->session);
	enc_u64(out, g->now_ns);
	enc_u64(out, g->uptime_ns);
	enc_u64(out, g->window_ns);
	enc_u64(out, g->running);
	enc_u64(out, g->slow_total);
	enc_bool(out, g->idle);
	enc_bool(out, g->ended);
	for (uint32_t i = 0; i < DIGEST_CACHES; i++)
		enc_u64(out, g->caches[i]);
	enc_u64(out, g->call_count);
	for (uint32_t i = 0; i < g->call_count; i++) {
		enc_str(out, g->calls[i].call);
		enc_load(out, &g->calls[i].load);
	}
	enc_u64(out, g->dir_count);
	for (uint32_t i = 0; i < g->dir_count; i++) {
		enc_u64(out, g->dirs[i].inode);
		enc_str(out, g->dirs[i].path);
		enc_load(out, &g->dirs[i].load);
	}
	for (uint32_t i = 0; i < g->record_count && out->len < records_end; i++) {
		enc_bool(out, true);
		enc_record(out, &g->records[i]);
	}
	enc_bool(out, false);
	enc_u64(out, g->mapped_count);
	for (uint32_t i = 0; i < g->mapped_count; i++) {
		enc_u64(out, g->mapped[i].inode);
		enc_u64(out, g->mapped[i].age_ns);
	}
	for (uint32_t i = 0; i < DIGEST_TXNS; i++)
		enc_u64(out, g->txns[i]);
	enc_u64(out, g->lost);
	if (g->lost > 0)
		enc_u64(out, g->lost_age_ns);
	enc_fenced(out, g);
	enc_mode(out, g);
}

/* Later versions may append fields. */
int digest_decode(struct slice in, struct digest *out)
{
	struct dec d;

	dec_init(&d, in);
	dec_text(&d, out->name, sizeof(out->name));
	dec_word(&d, out->version, sizeof(out->version));
	out->instance = dec_u64(&d);
	out->session = dec_u64(&d);
	out->now_ns = dec_u64_max(&d, INT64_MAX);
	out->uptime_ns = dec_u64(&d);
	out->window_ns = dec_u64(&d);
	out->running = dec_u32(&d);
	out->slow_total = dec_u64_max(&d, INT64_MAX);
	out->idle = dec_bool(&d);
	out->ended = dec_bool(&d);
	for (uint32_t i = 0; i < DIGEST_CACHES; i++)
		out->caches[i] = dec_u64_max(&d, INT64_MAX);
	out->call_count = dec_count(&d, DIGEST_CALLS_MAX);
	for (uint32_t i = 0; i < out->call_count; i++) {
		dec_word(&d, out->calls[i].call, TRACE_WORD_SIZE);
		dec_load(&d, &out->calls[i].load);
	}
	out->dir_count = dec_count(&d, DIGEST_DIRS_MAX);
	for (uint32_t i = 0; i < out->dir_count; i++) {
		out->dirs[i].inode = dec_u64(&d);
		dec_text(&d, out->dirs[i].path, TRACE_PATH_SIZE);
		dec_load(&d, &out->dirs[i].load);
	}
	for (out->record_count = 0; dec_bool(&d); out->record_count++) {
		if (out->record_count == DIGEST_RUNNING_MAX + TRACE_KEPT)
			return ERR_PROTO;
		dec_record(&d, out->now_ns, &out->records[out->record_count]);
	}
	out->mapped_count = dec_count(&d, DIGEST_MAPPED_MAX);
	for (uint32_t i = 0; i < out->mapped_count; i++) {
		out->mapped[i].inode = dec_u64_max(&d, INT64_MAX);
		out->mapped[i].age_ns = dec_u64_max(&d, INT64_MAX);
	}
	for (uint32_t i = 0; i < DIGEST_TXNS; i++)
		out->txns[i] = dec_u64_max(&d, INT64_MAX);
	out->lost = dec_u64_max(&d, INT64_MAX);
	out->lost_age_ns = out->lost ? dec_u64_max(&d, INT64_MAX) : 0;
	dec_fenced(&d, out);
	dec_mode(&d, out);
	return in.len > DIGEST_SIZE_MAX ? ERR_PROTO : d.err;
}
