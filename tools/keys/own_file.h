/* Small files that only their user may write: whoever else could would lead him to another store. */
#ifndef PAXFS_TOOLS_KEYS_OWN_FILE_H
#define PAXFS_TOOLS_KEYS_OWN_FILE_H

#include <pthread.h>

/* As openat(2), but fails with EPERM if others own the file or may write it. */
int own_file_open(int dir, const char *name, int flags);

/* Each makes the directory @dir, is atomic and durable, and returns 0 or an errno. */
int own_file_replace(const char *dir, const char *name, const char *text); /* "": removes it */
int own_file_create(const char *dir, const char *name, const char *text);  /* EEXIST */

/* Replaces a file from a thread: a mount must not wait for a disk, least of all for itself. */
struct own_writer {
	const char *dir, *name; /* borrowed */
	bool warns;		/* it logs a failure */

	pthread_t thread;
	bool has_thread;
	pthread_mutex_t lock; /* of the next two */
	bool writing;
	char *pending;
};
void own_writer_init(struct own_writer *w, const char *dir, const char *name);
void own_writer_put(struct own_writer *w, char *text); /* takes @text over */
void own_writer_wait(struct own_writer *w);
void own_writer_release(struct own_writer *w); /* waits, too */

#endif
