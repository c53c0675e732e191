/* Passes a session from one process to the next. */
#include "base/check.h"
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "kv/succession.h"
#include "txn/machine/tsm.h"

#define SEQUENCE_GAP 65536u /* the predecessor may renew the session after it has saved it */
#define LEAVE_NS     (20 * NS_PER_MS)

struct saved_session {
	uint64_t id, sequence, session_ns, deferral_ns, layout_version;
	uint32_t number;
	bool used[GROUPS_MAX];
};

void kv_client_save(const struct kv_client *c, struct buf *out)
{
	enc_u64(out, c->id);
	enc_u64(out, c->sequence);
	enc_u64(out, c->session_ns);
	enc_u64(out, c->cfg.deferral_ns);
	enc_u64(out, c->layout.version);
	enc_u64(out, c->session_number);
	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		if (c->used[group])
			enc_u64(out, group);
}

static int decode(struct slice saved, struct saved_session *s)
{
	struct dec d;

	dec_init(&d, saved);
	*s = (struct saved_session){.id = dec_u64(&d)};
	s->sequence = dec_u64_max(&d, INT64_MAX);
	s->session_ns = dec_u64_max(&d, KV_SESSION_NS_MAX);
	s->deferral_ns = dec_u64(&d);
	s->layout_version = dec_u64(&d);
	s->number = dec_u32(&d);
	while (!d.err && dec_rest(&d).len > 0)
		s->used[dec_u64_max(&d, GROUPS_MAX - 1)] = true;
	return s->id && s->session_ns >= KV_SESSION_NS_MIN ? dec_end(&d) : ERR_PROTO;
}

int kv_client_check_saved(struct slice saved)
{
	struct saved_session s;

	return decode(saved, &s);
}

/* The times are those of the session's record, whatever this program's defaults are. */
void kv_client_continue(struct kv_client *c, struct slice saved)
{
	struct saved_session s;
	int err = decode(saved, &s);

	CHECK(!err);
	(void)kv__layout_meet(c, s.layout_version);
	c->sequence += s.sequence + SEQUENCE_GAP;
	c->session_ns = s.session_ns;
	c->cfg.deferral_ns = s.deferral_ns;
	memcpy(c->used, s.used, sizeof(c->used));
	kv__session_continue(c, s.id, s.number);
}

/* The first sequence number was decided when the session had opened, so its CANCEL does nothing. */
int kv_client_may_continue(struct kv_client *c, uint64_t id)
{
	struct buf command = BUF_INIT, reply = BUF_INIT;
	struct slice body;
	bool unknown = false;
	int err;

	tsm_command_cancel(&command, id, 1, ERR_INTERRUPTED);
	buf_must(&command);
	err = kv__call_group(c, 0, KV_EXEC, buf_slice(&command), kv__deadline(c), &unknown, &reply,
			     &body);
	buf_release(&command);
	buf_release(&reply);
	if (err == ERR_SESSION) /* it is older than `access close`; an ended one shows in the body */
		return ERR_ACCESS;
	return err == ERR_NOSPACE ? 0 : err;
}

/* The background has other fibers, too, such as long polls. */
void kv_client_end_leases(struct kv_client *c)
{
	uint64_t deadline_ns = env_mono_ns(c->cfg.env) + LEAVE_NS;
	uint32_t others = c->background.count;

	kv__lease_leave(c);
	while (c->background.count > others && fiber_cond_wait(&c->background.ended, deadline_ns) == 0)
		;
}

void kv_client_resume_leases(struct kv_client *c)
{
	c->leasing = c->leases != NULL;
	if (c->leasing)
		c->cfg.transport->on_frame_ctx = c;
}
