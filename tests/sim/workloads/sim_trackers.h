/* Subscribers with a tracker (fs/notify), beside the loads of mounts or with writers of their own. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_TRACKERS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_TRACKERS_H

void sim_trackers_start(bool with_writers);
void sim_trackers_finish(void);	  /* no more changes, and no more faults of the subscribers */
bool sim_trackers_finished(void); /* the writers have stopped */
/* After all writers have stopped: the events must lead to the true tree. Ends the subscribers. */
void sim_trackers_judge(void);

#endif
