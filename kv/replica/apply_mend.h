/* KV_JOB_MEND: one step of a mend. It also runs on a state that an entry has failed on. */
#ifndef PAXFS_KV_APPLY_MEND_H
#define PAXFS_KV_APPLY_MEND_H

#include "kv/engine/engine_mend.h"
#include "txn/machine/tsm.h"

struct store_engine;

enum apply_mend_step {
	APPLY_MEND_FIND, /* key -> key, slot, mended */
	APPLY_MEND_GIVE, /* key, slot -> value */
	APPLY_MEND_TAKE, /* key, value -> mended */
	APPLY_MEND_UNSPILL, /* key -> key, mended */
	APPLY_MEND_GIVE_UP, /* key, loss */
};

struct apply_mend {
	enum apply_mend_step step;
	struct engine_key key;
	struct engine_value value;
	struct tsm_loss loss;
	uint64_t slot;	 /* of the damaged state */
	uint32_t mended; /* values written so far */
};

struct apply_origin {	/* the state that a rescue has continued, in this process */
	uint64_t epoch; /* 0: none */
	uint64_t slot;
};

/* Returns as the step's function in engine_mend.h; ERR_NOT_READY while a patch is decided. */
int apply_mend(struct store_engine *s, uint64_t epoch, struct apply_origin rescued,
	       struct apply_mend *m);
void apply_mend_release(struct apply_mend *m);

#endif
