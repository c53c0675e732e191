/* What the dynamic loader and the locale files give to the ordinary program (README.md). The linker
 * sends each call of NAME to __wrap_NAME, also from the libraries. */
#include <dlfcn.h>
#include <fcntl.h>
#include <langinfo.h>
#include <locale.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "kv/engine/rocks/engine_rocks_library.h"
#include "net/crypto.h"
#include "observe/http_library.h"
#include "tools/backup/archive_library.h"

void *static_load_module(const char *file, int mode) __asm__("__wrap___libc_dlopen_mode");
void *static_dlopen(const char *file, int mode) __asm__("__wrap_dlopen");
void *static_dlsym(void *library, const char *name) __asm__("__wrap_dlsym");
int static_dlclose(void *library) __asm__("__wrap_dlclose");
int static_dladdr(const void *address, Dl_info *out) __asm__("__wrap_dladdr");
locale_t static_newlocale(int mask, const char *name, locale_t base) __asm__("__wrap_newlocale");
char *static_langinfo(nl_item item) __asm__("__wrap_nl_langinfo");
char *glibc_langinfo(nl_item item) __asm__("__real_nl_langinfo");
int static_skip_gnutls(void);

extern char program_begin[] __asm__("__ehdr_start");
extern char program_end[] __asm__("_end");

/* ---- the calls below the hooks of kv/engine/rocks/engine_rocks_calls.c ---- */

/* glibc exports these under a second name. They stay cancellation points. */
ssize_t glibc_write(int fd, const void *p, size_t len) __asm__("__write");
ssize_t glibc_pwrite(int fd, const void *p, size_t len, off_t at) __asm__("__pwrite64");
ssize_t glibc_pread(int fd, void *p, size_t len, off_t at) __asm__("__pread64");
int glibc_open(const char *path, int flags, ...) __asm__("__open64");

static int plain_rename(const char *from, const char *to)
{
	return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

static int plain_unlink(const char *path)
{
	return unlinkat(AT_FDCWD, path, 0);
}

static int plain_fsync(int fd)
{
	return (int)syscall(SYS_fsync, fd);
}

static int plain_fdatasync(int fd)
{
	return (int)syscall(SYS_fdatasync, fd);
}

static int plain_sync_range(int fd, off_t at, off_t len, unsigned flags)
{
	return (int)syscall(SYS_sync_file_range, fd, at, len, flags);
}

/* ---- libraries ---- */

/* clang-format off */
#define SYMBOL(name, function) {name, {(void (*)(void))(function)}},
#define HTTP(name)    SYMBOL("MHD_" #name, MHD_##name)
#define ARCHIVE(name) SYMBOL("archive_" #name, archive_##name)
#define ROCKS(name)   SYMBOL("rocksdb_" #name, rocksdb_##name)
#define OPENSSL(name) SYMBOL(#name, name)
static struct symbol {
	const char *name;
	union {
		void (*function)(void);
		void *address;
	};
} symbols[] = {
	SYMBOL("write", glibc_write) SYMBOL("pwrite", glibc_pwrite) SYMBOL("pread", glibc_pread)
	SYMBOL("open", glibc_open) SYMBOL("rename", plain_rename) SYMBOL("unlink", plain_unlink)
	SYMBOL("fsync", plain_fsync) SYMBOL("fdatasync", plain_fdatasync)
	SYMBOL("sync_file_range", plain_sync_range)
	HTTP_FUNCTIONS(HTTP) PAX_FUNCTIONS(ARCHIVE) COMPRESSION_FUNCTIONS(ARCHIVE) ROCKS_FUNCTIONS(ROCKS)
	OPENSSL_FUNCTIONS(OPENSSL)
};
/* clang-format on */

/* glibc loads modules of NSS, iconv and IDN with this. They belong to the machine's glibc. */
void *static_load_module(const char *file, int mode)
{
	(void)file, (void)mode;
	return NULL;
}

void *static_dlopen(const char *file, int mode)
{
	bool is_linked = file && (strstr(file, "libarchive.") || strstr(file, "libmicrohttpd.") ||
				  strstr(file, "librocksdb.") || strstr(file, "libssl."));

	(void)mode;
	return is_linked ? symbols : NULL;
}

void *static_dlsym(void *library, const char *name)
{
	bool is_hook = library == RTLD_DEFAULT && !strstr(name, "rocksdb_");

	for (size_t i = 0; !is_hook && i < sizeof(symbols) / sizeof(symbols[0]); i++)
		if (strcmp(symbols[i].name, name) == 0)
			return symbols[i].address;
	return NULL;
}

int static_dlclose(void *library)
{
	(void)library;
	return 0;
}

/* For stacks. glibc's knows no address of a static program. */
int static_dladdr(const void *address, Dl_info *out)
{
	*out = (Dl_info){.dli_fname = "paxfs", .dli_fbase = program_begin};
	return (uintptr_t)address >= (uintptr_t)program_begin &&
	       (uintptr_t)address < (uintptr_t)program_end;
}

/* libmicrohttpd starts and ends GnuTLS with the program. */
int static_skip_gnutls(void)
{
	return 0;
}

/* ---- UTF-8 ---- */

/* The machine's locale files may be missing, or have another version's format. */
locale_t static_newlocale(int mask, const char *name, locale_t base)
{
	(void)mask, (void)name, (void)base;
	return (locale_t)0;
}

/* libarchive asks how names are encoded. */
char *static_langinfo(nl_item item)
{
	static char utf8[] = "UTF-8";

	return item == CODESET ? utf8 : glibc_langinfo(item);
}
