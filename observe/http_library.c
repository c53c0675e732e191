#include "observe/http_library.h"

#include <dlfcn.h>
#include <string.h>

#include "base/err.h"

static bool find(void *library, const char *name, void *pointer)
{
	void *symbol = dlsym(library, name);

	memcpy(pointer, &symbol, sizeof(symbol));
	return symbol != NULL;
}

int http__library_load(struct http_library *out, struct msg *m)
{
	void *library = dlopen("libmicrohttpd.so.12", RTLD_NOW | RTLD_NODELETE);
	bool found = library != NULL;
	int err = 0;

#define FIND(name) found = found && find(library, "MHD_" #name, &out->name);
	HTTP_FUNCTIONS(FIND)
	if (!found)
		err = msg_set(m, ERR_UNSUPPORTED, "%s; install the package libmicrohttpd12", dlerror());
	if (library)
		dlclose(library);
	return err;
}
