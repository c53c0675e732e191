/* A cell device in memory that loses power, tears sectors, rots and fills up. For one thread, or
 * for the simulator's. It aborts when its user breaks a rule of cell_device.h. */
#ifndef PAXFS_TESTS_LIB_CELL_FAULT_H
#define PAXFS_TESTS_LIB_CELL_FAULT_H

#include "cell/cell_device.h"

#define CELL_FAULT_FILES 64u

enum cell_step { CELL_STEP_BACK, CELL_STEP_PUNCH, CELL_STEP_WRITE, CELL_STEP_SYNC };

struct cell_fault {
	struct cell_device device; /* cell_device_free() does nothing */
	/* Before each change of @count cells; its error is the result. May be NULL. */
	int (*step)(void *ctx, enum cell_step step, uint32_t count);
	void *ctx;
	bool dead;	  /* the power is off: changes succeed, and do nothing */
	bool stale_cache; /* only reads from the disk return the right bytes */
	uint64_t backed;  /* cells */
	uint64_t puts, synced_puts;
	uint64_t seed;
	struct cell_fault_file *files[CELL_FAULT_FILES];
};

struct cell_fault *cell_fault_new(uint64_t seed);
void cell_fault_free(struct cell_fault *f);				    /* takes NULL */
void cell_fault_copy(struct cell_fault *to, const struct cell_fault *from); /* synced content */
/* As a power cut: keeps, loses or tears each sector that is not synced. */
void cell_fault_tear(struct cell_fault *f);
uint8_t *cell_fault_bytes(struct cell_fault *f, uint32_t cell); /* on the disk; NULL: none */

#endif
