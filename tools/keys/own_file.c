#include "tools/keys/own_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/thread.h"

int own_file_open(int dir, const char *name, int flags)
{
	int fd = openat(dir, name, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	struct stat st;

	if (fd < 0 || (fstat(fd, &st) == 0 && st.st_uid == geteuid() && !(st.st_mode & 022)))
		return fd;
	close(fd);
	errno = EPERM;
	return -1;
}

static int store(const char *path, const char *name, const char *text, bool replaces)
{
	char *parent = mem_must_printf("%.*s", (int)(strrchr(path, '/') - path), path);
	int dir, error = 0;

	(void)mkdir(parent, geteuid() == 0 ? 0755 : 0700); /* nodes read /etc/paxfs */
	mem_free(parent);
	if (mkdir(path, 0700) != 0 && errno != EEXIST)
		return errno;
	dir = own_file_open(AT_FDCWD, path, O_RDONLY | O_DIRECTORY);
	if (dir < 0)
		return errno;
	if (text[0])
		error = file_replace(dir, name, slice_str(text),
				     (struct file_replace_options){.only_new = !replaces});
	else if ((unlinkat(dir, name, 0) != 0 && errno != ENOENT) || fsync(dir) != 0)
		error = errno;
	close(dir);
	return error;
}

int own_file_replace(const char *dir, const char *name, const char *text)
{
	return store(dir, name, text, true);
}

int own_file_create(const char *dir, const char *name, const char *text)
{
	return store(dir, name, text, false);
}

/* ---- the thread ---- */

static void *write_main(void *arg)
{
	struct own_writer *w = arg;

	for (;;) {
		char *text;
		int error;

		pthread_mutex_lock(&w->lock);
		text = w->pending;
		w->pending = NULL;
		w->writing = text != NULL;
		pthread_mutex_unlock(&w->lock);
		if (!text)
			return NULL;
		error = own_file_replace(w->dir, w->name, text);
		if (error && w->warns)
			log_warn("cannot write " LOG_NAME "/%s: %s", w->dir, w->name, strerror(error));
		mem_free(text);
	}
}

void own_writer_init(struct own_writer *w, const char *dir, const char *name)
{
	*w = (struct own_writer){.dir = dir, .name = name};
	pthread_mutex_init(&w->lock, NULL);
}

void own_writer_wait(struct own_writer *w)
{
	if (w->has_thread)
		pthread_join(w->thread, NULL);
	w->has_thread = false;
}

void own_writer_put(struct own_writer *w, char *text)
{
	pthread_mutex_lock(&w->lock);
	mem_free(w->pending);
	w->pending = text;
	if (!w->writing) {
		own_writer_wait(w); /* the thread has only to return */
		w->writing = w->has_thread =
			thread_start("own-file", THREAD_NO_SIGNALS, write_main, w, &w->thread) == 0;
	}
	pthread_mutex_unlock(&w->lock);
}

void own_writer_release(struct own_writer *w)
{
	own_writer_wait(w);
	pthread_mutex_destroy(&w->lock);
	mem_free(w->pending);
}
