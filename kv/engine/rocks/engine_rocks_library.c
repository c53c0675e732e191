#include "kv/engine/rocks/engine_rocks_library.h"

#include <dlfcn.h>
#include <pthread.h>
#include <string.h>

#include "base/err.h"

struct rocks_library rocksdb;
static struct msg failure;

/* As the linker would, this prefers the definitions of the program and of preloaded libraries. */
static bool find(const char *name, void *pointer)
{
	void *symbol = dlsym(RTLD_DEFAULT, name);

	memcpy(pointer, &symbol, sizeof(symbol));
	return symbol != NULL;
}

static void load(void)
{
	static void *library;

	library = dlopen(ROCKS_SONAME, RTLD_LAZY | RTLD_GLOBAL);
#define FIND(name) &&find("rocksdb_" #name, &rocksdb.name)
	if (!(library ROCKS_FUNCTIONS(FIND)))
		msg_set(&failure, 0, "cannot load RocksDB: %s", dlerror());
}

int rocks__library_load(struct msg *m)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, load);
	return failure.text[0] ? msg_set(m, ERR_UNSUPPORTED, "%s", failure.text) : 0;
}
