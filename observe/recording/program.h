/* The running program as an ELF file: its build id, and the names of its functions. */
#ifndef PAXFS_OBSERVE_RECORDING_PROGRAM_H
#define PAXFS_OBSERVE_RECORDING_PROGRAM_H

#include "base/buf.h"

#define PROGRAM_ID_SIZE 65u

void program_build_id(char out[PROGRAM_ID_SIZE]); /* hexadecimal; "": it has none */

/* Appends @stacks (stacks.h) of a process with the same build id, and names the program's own
 * frames. It reads the program's file; a stripped one gives no names. */
void program_name_frames(struct slice stacks, struct buf *out);

#endif
