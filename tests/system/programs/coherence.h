/* What the files of the program `coherence` share. */
#ifndef PAXFS_TESTS_SYSTEM_PROGRAMS_COHERENCE_H
#define PAXFS_TESTS_SYSTEM_PROGRAMS_COHERENCE_H

#include <sys/types.h>

#define PAGE	     4096
#define ROUNDS	     20
#define RACE_SECONDS 2
#define MUST(call)   must((long)(call), #call)

/* ---- coherence_main.c ---- */
extern char file_a[4096], file_b[4096]; /* one file on two mounts, or two files on one */
[[noreturn]] void __attribute__((format(printf, 1, 2))) fail(const char *format, ...);
long must(long r, const char *what);
int make(const char *path, size_t size, char fill);
long size_of(int fd);
void expect(int fd, long offset, long len, char fill, const char *when);
char *map_dirty(int fd);
pid_t beside(void (*step)(int fd), int fd);
void stop(pid_t pid);

/* ---- coherence_races.c ---- */
void read_into_a_mapping(void);
void read_into_a_locked_page(void);
void fault_overtakes_a_write(void);
void append_beside_a_busy_reader(void);
void append_beside_write_back(void);
void direct_writes_beside_stores(void);
void read_beside_a_lease(void);
void read_beside_a_hole(void);
void store_into_a_punched_end(void);
void hole_beside_stores(void);
void append_beside_a_busy_seeker(void);
void copy_beside_stores(void);
void append_beside_exec(void);
void write_beside_truncations(void);
void stat_beside_a_write(void);
void unlock_keeps_a_lease(void);

#endif
