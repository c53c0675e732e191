/* An engine that keeps all its data in memory. */
#ifndef PAXFS_TESTS_LIB_ENGINE_MEM_H
#define PAXFS_TESTS_LIB_ENGINE_MEM_H

#include "kv/engine/engine.h"

/* The caller owns *@out, and ends it with engine_close. Errors: ERR_NOMEM */
int engine_mem_open(struct engine **out);

#endif
