/* Mounts of all kinds work in volumes whose quotas keep changing (../README.md, "Volumes"). */
#ifndef PAXFS_TESTS_SIM_SIM_VOLUMES_H
#define PAXFS_TESTS_SIM_SIM_VOLUMES_H

/* All do nothing without sim_cluster_config.volumes. */
void sim_volumes_start(void);
void sim_volumes_finish(void);
bool sim_volumes_finished(void);
void sim_volumes_judge(void); /* in a healed cluster */

#endif
