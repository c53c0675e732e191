/* Decides what a hard disk reads ahead (README.md, "Extents"). No I/O, and no lock. */
#ifndef PAXFS_CELL_CELL_AHEAD_H
#define PAXFS_CELL_CELL_AHEAD_H

#include <stdint.h>

#define CELL_AHEAD_EXTENTS 32u

struct cell_ahead { /* begins as zeros */
	struct cell_visit {
		uint32_t extent;
		uint32_t cells;	  /* that were read there; 0: the entry is unused */
		uint32_t fetched; /* so many last cells of the extent */
	} visits[CELL_AHEAD_EXTENTS];
	uint32_t next;	     /* the entry to replace */
	uint32_t long_reads; /* that have passed the middle of an extent, and not yet entered another */
};

/* Notes a read. Returns how many cells of its file are worth fetching at once, from *@first on. */
uint32_t cell_ahead_note(struct cell_ahead *a, uint32_t cell, uint32_t count, uint32_t *first);

#endif
