/* A copy in memory of the files MANIFEST-* and CURRENT, from which the open engine writes damaged
 * ones anew. README.md, "The manifest". All functions take NULL, and run on any thread. */
#ifndef PAXFS_KV_ENGINE_ROCKS_MANIFEST_H
#define PAXFS_KV_ENGINE_ROCKS_MANIFEST_H

struct engine;
struct rocks_manifest;

/* Call it before RocksDB opens @dir. It borrows both arguments until the free. NULL: no copy is
 * kept, and the log says why. */
struct rocks_manifest *rocks__manifest_new(struct engine *e, const char *dir);
void rocks__manifest_free(struct rocks_manifest *m); /* after RocksDB has closed */

/* Compares both files on the disk with the copy, and replaces each one that differs. It logs what
 * it finds. After an error, which is never ERR_CORRUPT, a file may still be damaged. */
int rocks__manifest_mend(struct rocks_manifest *m);

#endif
