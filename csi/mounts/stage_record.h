/* The directory that the pods of one node share: a record and a socket for each mount (README.md). */
#ifndef PAXFS_CSI_MOUNTS_STAGE_RECORD_H
#define PAXFS_CSI_MOUNTS_STAGE_RECORD_H

#include <dirent.h>
#include <limits.h>
#include <stdint.h>

#include "base/msg.h"

#define STAGE_NAME    32       /* bytes of a record's name */
#define STAGE_ANCHOR  "anchor" /* the name of its socket */
#define STAGE_LOOK_MS 250      /* between two looks for something that sends no event */

enum stage_state { STAGE_STARTING, STAGE_MOUNTED, STAGE_ENDING };

/* A record's file is a head and the texts. Pods of other versions read it, so fields never change. */
struct stage_head {
	uint64_t state, device;
	uint64_t pod_ns, round; /* of the supervisor whose server has served last */
	int64_t server;		/* its pid */
};

struct stage_texts {
	char path[PATH_MAX], volume[PATH_MAX], options[4 * PATH_MAX];
};

struct stage_record {
	char name[STAGE_NAME];
	int fd;
	struct stage_head head;
};

struct stage_list {
	const char *path; /* NULL: of all mount points */
	DIR *dir;
	struct stage_record record; /* open until the next step */
};

/* All other functions use this directory. */
int stage_dir_open(const char *path, struct msg *m);
int stage_dir(void); /* its descriptor */

bool stage_list_next(struct stage_list *l); /* call it until it is false */

/* Creates and locks the file of @r, whose head is filled in. */
int stage_record_create(struct stage_record *r, const struct stage_texts *t, struct msg *m);
bool stage_record_read(struct stage_record *r, struct stage_texts *t); /* @t may be NULL */
bool stage_record_lock(const struct stage_record *r); /* false: it has a supervisor, or is removed */
bool stage_record_is_at(const struct stage_record *r, const char *path);
/* Under the lock: */
void stage_record_write(const struct stage_record *r);
void stage_record_remove(const struct stage_record *r);
void stage_record_abort(struct stage_record *r); /* and removes it: nobody has its descriptors */

/* These return a socket, or -1 with errno. None waits. */
int stage_listen(const char *name);
int stage_accept(int listener); /* only the own user */
int stage_connect(const char *name);

/* Blocks SIGTERM, SIGINT and SIGCHLD, and returns a signalfd for them. */
int stage_signals(void);
bool stage_signals_end(int signals); /* reads all; was one of the first two among them? */

#endif
