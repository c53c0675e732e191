/* The tree of the section `size`: directories d0000000, d0000001 ... with 1,000 files and 5.12 MiB
 * each. Size and contents of a file follow from its path.
 *
 *   sizetree fill ENDPOINTS FROM END   writes or rewrites these directories, as a mount with
 *                                      cache=fsync would, but without the kernel
 *   sizetree names ENDPOINTS DIR END   makes the empty files DIR/name-0 ..., many at a time
 *   sizetree read MOUNT FROM END       compares the first files of these directories
 *   sizetree check END                 compares all files with the tar archive on standard input
 *   sizetree damage FILE END           changes a bit in the first cell of this block file that
 *                                      begins a large file, and prints that file's path
 */
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "base/err.h"
#include "bench/bench_pattern.h"
#include "fs/fs.h"
#include "kv/kv.h"
#include "net/loop.h"

#define DIR_FILES 1000u
#define DIR_BYTES 5368710u /* 2,000 directories have 10 GiB */
#define SAMPLE	  33u	   /* files that `read` compares: all three sizes occur */
#define TAR_BLOCK 512u
#define CREATORS  256u
#define DIR_NAME  "d%07u"
#define FILE_NAME "f%03u"

static uint64_t seed_of(unsigned dir, unsigned file)
{
	return (uint64_t)dir * DIR_FILES + file;
}

/* Most of these lie in the engine's tables, and one in 32 in a blob file. */
static size_t small_size(unsigned dir, unsigned file)
{
	size_t random = pattern_mix(seed_of(dir, file));

	return file % 32 ? 1 + random % 512 : 4096 + random % 8192;
}

/* File 0 takes the rest, about 4.6 MiB, and lies in cells. */
static size_t size_of(unsigned dir, unsigned file)
{
	size_t rest = DIR_BYTES;

	if (file > 0)
		return small_size(dir, file);
	for (unsigned i = 1; i < DIR_FILES; i++)
		rest -= small_size(dir, i);
	return rest;
}

/* ---- fill ---- */

struct filling {
	struct loop *loop;
	struct kv_client_config client;
	unsigned from, end;
	const char *names; /* the directory of `names`, or NULL */
	fs_ino names_ino;
	struct fs *fs;
};

static void must(int error, const char *what)
{
	if (error)
		errx(1, "%s: %s", what, err_text(error));
}

static void fill_file(struct fs *fs, fs_ino parent, unsigned dir, unsigned file)
{
	size_t size = size_of(dir, file);
	struct fs_file *f;
	struct fs_attr a;
	char name[16];
	uint64_t end;

	snprintf(name, sizeof(name), FILE_NAME, file);
	must(fs_create(fs, &(struct fs_cred){0}, parent, slice_str(name), 0644, FS_O_WRITE, &a, &f),
	     "create");
	for (size_t at = 0; at < size; at += PATTERN_PIECE) {
		size_t len = pattern_piece(size - at);

		must(fs_write(f, at, slice_of(pattern(seed_of(dir, file), at, len), len), &end),
		     "write");
	}
	fs_file_close(f);
}

static void fill_directory(struct fs *fs, unsigned dir)
{
	struct fs_attr a;
	char name[16];
	int error;

	snprintf(name, sizeof(name), DIR_NAME, dir);
	error = fs_lookup(fs, FS_ROOT_INO, slice_str(name), &a);
	if (error == ERR_NOT_FOUND)
		error = fs_mkdir(fs, &(struct fs_cred){0}, FS_ROOT_INO, slice_str(name), 0755, &a);
	must(error, name);
	for (unsigned file = DIR_FILES; file-- > 0;)
		fill_file(fs, a.ino, dir, file);
	must(fs_drain(fs), "sync");
	fs_hurry(fs); /* with many claims, new directories would gather in one group */
}

static int create_names(void *ctx, uint32_t first)
{
	const struct filling *f = ctx;
	struct fs_attr a;
	char name[32];
	int error = 0;

	for (uint64_t i = first; !error && i < f->end; i += CREATORS) {
		snprintf(name, sizeof(name), "name-%u", (unsigned)i);
		error = fs_mknod(f->fs, &(struct fs_cred){0}, f->names_ino, slice_str(name),
				 S_IFREG | 0644, 0, &a);
	}
	return error;
}

static void fill_names(struct filling *f)
{
	struct fs_attr a;

	must(fs_mkdir(f->fs, &(struct fs_cred){0}, FS_ROOT_INO, slice_str(f->names), 0755, &a),
	     f->names);
	f->names_ino = a.ino;
	must(kv_fan_out(CREATORS, create_names, f), "create");
}

static void fill_all(void *ctx)
{
	struct filling *f = ctx;
	struct kv_client *client;
	struct fs_backend backend;
	struct msg m;

	if (kv_client_open(&f->client, &client, &m))
		errx(1, "%s", m.text);
	fs_backend_kv(&backend, client, f->client.env, f->client.fibers);
	if (fs_open(&backend, &(struct fs_options){.cache_fsync = !f->names}, &f->fs, &m))
		errx(1, "%s", m.text);
	if (f->names)
		fill_names(f);
	else
		for (unsigned dir = f->from; dir < f->end; dir++)
			fill_directory(f->fs, dir);
	fs_close(f->fs);
	kv_client_close(client);
	loop_stop(f->loop);
}

static void fill(const char *endpoints, const char *names, unsigned from, unsigned end)
{
	struct filling f = {
		.client = {.endpoints = endpoints, .session = true, .name = "sizetree"},
		.from = from,
		.end = end,
		.names = names,
	};

	signal(SIGPIPE, SIG_IGN);
	must(loop_new(&f.loop, NULL), "event loop");
	must(kv_transport_net_new(f.loop, &f.client.transport), "transport");
	f.client.env = loop_env(f.loop);
	f.client.fibers = loop_fibers(f.loop);
	must(fiber_start(f.client.fibers, fill_all, &f), "fiber");
	loop_run(f.loop);
	kv_transport_net_free(f.client.transport);
	loop_free(f.loop);
}

/* ---- compare ---- */

static void read_samples(const char *mount, unsigned from, unsigned end)
{
	char path[32];

	if (chdir(mount) != 0)
		err(1, "%s", mount);
	for (unsigned dir = from; dir < end; dir++) {
		for (unsigned file = 0; file < SAMPLE; file++) {
			snprintf(path, sizeof(path), DIR_NAME "/" FILE_NAME, dir, file);
			pattern_expect_file(path, seed_of(dir, file), size_of(dir, file));
		}
	}
}

static void skip(size_t len)
{
	static char data[PATTERN_PIECE];

	for (; len > 0; len -= pattern_piece(len))
		if (fread(data, pattern_piece(len), 1, stdin) != 1)
			errx(1, "the archive is cut short");
}

static void check_member(const char *name, size_t size, uint64_t index)
{
	unsigned dir = (unsigned)(index / DIR_FILES), file = (unsigned)(index % DIR_FILES);
	char path[32];

	snprintf(path, sizeof(path), DIR_NAME "/" FILE_NAME, dir, file);
	if (strcmp(name, path) != 0 || size != size_of(dir, file))
		errx(1, "expected %s with %zu bytes, but found %.100s with %zu", path,
		     size_of(dir, file), name, size);
	pattern_expect(stdin, path, seed_of(dir, file), size);
}

/* A backup is sorted by name, so each file has one right position. */
static void check_archive(unsigned dirs)
{
	enum { AT_SIZE = 124, AT_TYPE = 156 };
	static char buffer[PATTERN_PIECE / 16];
	char header[TAR_BLOCK + 1] = "";
	uint64_t files = 0;

	setvbuf(stdin, buffer, _IOFBF, sizeof(buffer));
	(void)fcntl(STDIN_FILENO, F_SETPIPE_SZ, (int)PATTERN_PIECE);
	while (fread(header, TAR_BLOCK, 1, stdin) == 1) {
		const char *name = strncmp(header, "./", 2) == 0 ? header + 2 : header;
		size_t size = strtoull(header + AT_SIZE, NULL, 8);

		if (strcmp(name, ".paxfs-manifest") == 0) /* its size may not fit into the header */
			break;
		if (header[AT_TYPE] == '0' && name[0] == 'd')
			check_member(name, size, files++);
		else
			skip(size);
		skip(-size % TAR_BLOCK);
	}
	while (fread(header, TAR_BLOCK, 1, stdin) == 1)
		continue;
	if (files != (uint64_t)dirs * DIR_FILES)
		errx(1, "the archive has %llu files, not %u thousand", (unsigned long long)files,
		     dirs);
}

/* ---- damage ---- */

static bool damage(const char *path, unsigned dirs)
{
	int fd = open(path, O_RDWR | O_CLOEXEC);
	uint64_t word;

	if (fd < 0)
		err(1, "%s", path);
	for (off_t at = 0; pread(fd, &word, sizeof(word), at) == sizeof(word); at += BLOCK_SIZE) {
		for (unsigned dir = 0; dir < dirs; dir++) {
			if (memcmp(&word, pattern(seed_of(dir, 0), 0, 8), 8) != 0)
				continue;
			word ^= 1;
			if (pwrite(fd, &word, sizeof(word), at) != sizeof(word) || fsync(fd) != 0)
				err(1, "%s", path);
			printf(DIR_NAME "/" FILE_NAME "\n", dir, 0u);
			close(fd);
			return true;
		}
	}
	close(fd);
	return false;
}

int main(int argc, char **argv)
{
	if (argc == 5 && strcmp(argv[1], "fill") == 0)
		fill(argv[2], NULL, pattern_number(argv[3]), pattern_number(argv[4]));
	else if (argc == 5 && strcmp(argv[1], "names") == 0)
		fill(argv[2], argv[3], 0, pattern_number(argv[4]));
	else if (argc == 5 && strcmp(argv[1], "read") == 0)
		read_samples(argv[2], pattern_number(argv[3]), pattern_number(argv[4]));
	else if (argc == 3 && strcmp(argv[1], "check") == 0)
		check_archive(pattern_number(argv[2]));
	else if (argc == 4 && strcmp(argv[1], "damage") == 0)
		return !damage(argv[2], pattern_number(argv[3]));
	else
		errx(2, "usage: sizetree fill ENDPOINTS FROM END | names ENDPOINTS DIR END | "
			"read MOUNT FROM END | check END | damage FILE END");
	return 0;
}
