/* Damage that nodes must repair by themselves, beside all other faults: findings of a scrub, unreadable
 * records, lost engines. The logs stay sound, so these nodes count as undamaged for all other checks. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_ROT_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_ROT_H

#include <stdbool.h>
#include <stdint.h>

struct sim_disk;
struct sim_node;

void sim_rot_start(void);
void sim_rot_stop(void);     /* no new damage; the scrub goes on */
bool sim_rot_is_over(void);  /* all is repaired */
bool sim_rot_lost_engine(const struct sim_node *n);
void sim_rot_on_installed(const struct sim_disk *d, uint32_t group);

#endif
