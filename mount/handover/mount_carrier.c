/* Saves or loads single values. */
#include "mount/handover/mount_saved.h"

uint64_t carry_max(struct carrier *c, uint64_t value, uint64_t max)
{
	if (!c->out)
		return dec_u64_max(&c->in, max);
	enc_u64(c->out, value);
	return value;
}

uint32_t carry_count(struct carrier *c, size_t count)
{
	return c->out ? (uint32_t)carry_max(c, count, UINT32_MAX) : dec_count(&c->in, UINT32_MAX);
}

struct slice carry_bytes(struct carrier *c, struct slice bytes)
{
	if (!c->out)
		return dec_bytes(&c->in, UINT32_MAX);
	enc_bytes(c->out, bytes);
	return bytes;
}

bool carry_check(struct carrier *c, bool holds)
{
	if (!holds && !c->out)
		dec_fail(&c->in);
	return !c->in.err;
}

void carry_u64(struct carrier *c, uint64_t *field)
{
	*field = carry_max(c, *field, UINT64_MAX);
}

void carry_i64(struct carrier *c, int64_t *field)
{
	*field = (int64_t)carry_max(c, (uint64_t)*field, UINT64_MAX);
}

void carry_u32(struct carrier *c, uint32_t *field)
{
	*field = (uint32_t)carry_max(c, *field, UINT32_MAX);
}

void carry_int(struct carrier *c, int *field)
{
	*field = (int)carry_max(c, (uint32_t)*field, UINT32_MAX);
}

void carry_bool(struct carrier *c, bool *field)
{
	*field = carry_max(c, *field, 1);
}

void carry_text(struct carrier *c, char *field, size_t size)
{
	if (c->out)
		enc_str(c->out, field);
	else
		dec_text(&c->in, field, size);
}
