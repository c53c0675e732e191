/* Mounts with `-o cache=fsync`. They take part in the loads of the model, of views and of
 * cache=close, whose judges treat a change in memory like a commit at that moment.
 *
 * Only losses make a difference. The judges leave out lost changes, and those results
 * of the same mount that may show them. tests/check/prefix.h says whether the loss was allowed.
 */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_FSYNC_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_FSYNC_H

#include "tests/check/prefix.h"
#include "tests/sim/workloads/sim_fs_internal.h"

/* ---- sim_fsync.c: mounts, their faults and calls ---- */
void ysim_draw(struct fsim_mount *m); /* its options, at each start */
void ysim_options(struct fsim_mount *m, struct fs_backend *b, struct fs_options *o);
void ysim_tune(struct fs *fs);
int ysim_exec_batch(struct fsim_mount *m, const struct txn_mini *t, struct txn_result *r);
void ysim_pause(void); /* calls in memory take no time, but the judges order calls by it */
int ysim_sync(struct fsim_worker *w, struct fs_file *f); /* NULL: of a directory */
void ysim_burst(struct fsim_worker *w);
void ysim_last_calls(struct fsim_worker *w);
void ysim_unmount(struct fsim_mount *m);

/* ---- sim_fsync_defer.c ---- */
void ysim_draw_deferral(struct fsim_mount *m);
void ysim_silence_all(uint64_t ns);

/* ---- sim_fsync_saves.c: files whose state shows which calls the store has ---- */
int ysim_make_first(struct fsim_worker *w);
void ysim_save(struct fsim_worker *w);
bool ysim_temporary_may_remain(uint64_t ino); /* it is one, and its mount did not end well */
void ysim_look(struct fsim_worker *w);
void ysim_read_all(struct fs *fs); /* from the last mount */

/* ---- sim_fsync_judge.c. A @mount is an incarnation ---- */
/* Adds an event that returns now. Returns its index. */
size_t ysim_record(uint32_t mount, enum prefix_kind kind, uint64_t invoke_ns, const char *what);
struct prefix_event *ysim_event(uint32_t mount, size_t index); /* valid until the next record */
void ysim_queued(uint32_t mount, uint64_t stamp, struct fsim_call *c); /* @c may be NULL */
void ysim_stored(uint32_t mount, uint64_t stamp);		       /* all up to that one */
void ysim_dropped(uint32_t mount);
/* May a call in this span have made or seen a lost change? For the judges. */
bool ysim_in_doubt(uint32_t mount, uint64_t from_ns, uint64_t to_ns);
/* Before the other judges, because it takes the stamps from lost calls. Events judged. */
uint64_t ysim_judge(void);

#endif
