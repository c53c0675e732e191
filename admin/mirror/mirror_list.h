/* The keys in which two states differ, as one ascending stream. Several shards are asked at once,
 * because each question costs a round trip between the sites. */
#ifndef PAXFS_ADMIN_MIRROR_LIST_H
#define PAXFS_ADMIN_MIRROR_LIST_H

#include "kv/changes.h"
#include "kv/kv.h"

#define MIRROR_LIST_BYTES_MAX (5u << 20) /* of pages that are read ahead */

struct mirror_state {
	struct kv_client *client; /* borrowed */
	uint64_t id;		  /* a snapshot, KV_STATE_EMPTY or KV_STATE_LIVE */
	const char *site;	  /* for messages */
};

struct mirror_page {
	struct buf items;  /* for mirror_item_decode */
	struct buf cursor; /* all differences below it have been listed */
	bool is_last;
	uint64_t withheld;	   /* private: bytes of items that the node has not sent yet */
	struct kv_digest compared; /* of the wanted state, if the stores were compared */
};

struct mirror_pace {   /* shared by all fibers that use the link */
	uint64_t rate; /* bytes a second; 0: no limit */
	uint64_t due_ns;
};

int mirror_pace_wait(struct mirror_pace *p, uint64_t bytes); /* ERR_INTERRUPTED */

struct mirror_list;

/* States of one store are listed by CHANGES, those of two stores by digests. Copies @from.
 * Borrows @pace, which slows only digests: the reader paces the items. */
struct mirror_list *mirror_list_new(struct mirror_state have, struct mirror_state want,
				    struct slice from, struct mirror_pace *pace);
void mirror_list_free(struct mirror_list *l);
/* *@out lasts until the next call, and may have no items. The errors are those of kv/changes.h. */
int mirror_list_next(struct mirror_list *l, const struct mirror_page **out, struct msg *m);

bool mirror_item_decode(struct dec *d, struct kv_page_item *out); /* false: none is left */
uint32_t mirror_place(struct slice key);			  /* or of a shorter bound */
int mirror_blame(struct msg *m, int err, const char *site);	  /* returns @err, also 0 */

#endif
