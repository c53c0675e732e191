/* Damage that nodes must repair by themselves, beside all other faults: findings of a scrub, unreadable
 * records, lost engines. The logs stay sound, so these nodes count as undamaged for all other checks. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_ROT_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_ROT_H

#include <stdint.h>

struct sim_disk;
struct sim_node;

void sim_rot_start(void);
void sim_rot_stop(void);     /* no new damage; the scrub goes on */
bool sim_rot_is_over(void);  /* all is repaired */
bool sim_rot_lost_engine(const struct sim_node *n);
void sim_rot_on_installed(const struct sim_disk *d, uint32_t group);
void sim_rot_on_scrap(const struct sim_node *n);
void sim_rot_on_swap(const struct sim_node *a, const struct sim_node *b);
bool sim_rot_has_struck(const struct sim_node *n); /* and it is not yet repaired */
/* Does @by (NULL: any sound node) have all that may have rotted on @n? */
bool sim_rot_is_backed(const struct sim_node *n, const struct sim_node *by);

/* Only single values rot, on one sound node at a time, beside the faults that destroy data. */
void sim_rot_start_mixed(void);
void sim_rot_mix(void); /* once, now, if this run has that fault and the atlas allows it */
bool sim_rot_needs(const struct sim_node *n); /* it may have the last copy of such a value */

#endif
