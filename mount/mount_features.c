#include "mount/mount_features.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "mount/mount_pins.h"

/* Protocol versions, for what has neither a flag nor a probe. */
#define OLDEST_MINOR	  34u /* Linux 5.14 and 5.15 */
#define COPY_SIZE_MINOR	  37u /* Linux 6.1 */
#define EXPIRE_ONLY_MINOR 38u /* Linux 6.2; its flag came in 6.5 */
#define PARALLEL_MINOR	  40u /* Linux 6.9; earlier ones would let writes run beside a mapping */
#define FIRM_NAMES_MINOR  42u /* Linux 6.14 */
#define NO_COPIES_MINOR	  44u /* Linux 6.16 and 6.17 */
#define FOLIOS_MINOR	  47u /* Linux 7.4, which also brings the flag for SYNCFS */

#define VMSTAT_DRIFT 125u /* each processor may hold back so much of a counter */

enum found { UNREADABLE, ABSENT, PRESENT };

/* The number behind @word, in the first line that begins with it. */
static enum found find_number(const char *path, const char *word, uint64_t *out)
{
	FILE *f = fopen(path, "re");
	enum found found = ABSENT;
	char line[128];

	if (!f)
		return UNREADABLE;
	while (found == ABSENT && fgets(line, sizeof(line), f)) {
		if (strncmp(line, word, strlen(word)) != 0)
			continue;
		*out = strtoull(line + strlen(word), NULL, 10);
		found = PRESENT;
	}
	(void)fclose(f);
	return found;
}

uint64_t mount_copied_pages_max(void)
{
	uint64_t pages = 0;
	enum found found = find_number("/proc/vmstat", "nr_writeback_temp ", &pages);

	if (found == PRESENT)
		return pages + VMSTAT_DRIFT * (uint64_t)sysconf(_SC_NPROCESSORS_CONF);
	return found == ABSENT ? 0 : UINT64_MAX;
}

void mount_evidence_probe(struct mount_evidence *e, int fuse_fd)
{
	uint64_t limit = 0;
	struct statx sx;

	(void)find_number("/sys/module/fuse/parameters/max_user_bgreq", "", &limit);
	e->user_background = (uint32_t)limit;
	e->takes_prune = mount__prune(fuse_fd, NULL, 0) == 0;
	e->has_mount_ids = statx(AT_FDCWD, "/", AT_STATX_DONT_SYNC, STATX_MNT_ID, &sx) == 0 &&
			   sx.stx_mask & STATX_MNT_ID;
	e->may_copy_pages = mount_copied_pages_max() > 0;
}

/* RHEL 8 has the protocol of Linux 5.15, but not its system calls. The cures for late write-back do
 * no harm on a kernel that does not need them, so either sign of it is enough. */
struct mount_features mount_features_of(const struct mount_evidence *e)
{
	bool is_lowered = e->user_background != 0 && e->user_background < e->max_background;

	return (struct mount_features){
		.is_supported = e->minor >= OLDEST_MINOR && e->has_mount_ids,
		.acl = (e->agreed & FUSE_POSIX_ACL) != 0,
		.setxattr_ext = (e->agreed & FUSE_SETXATTR_EXT) != 0,
		.copy_raises_size = e->minor >= COPY_SIZE_MINOR,
		.expires_names =
			e->offered & MOUNT_HAS_EXPIRE_ONLY || e->minor >= EXPIRE_ONLY_MINOR,
		.direct_mmap = (e->agreed & MOUNT_DIRECT_IO_ALLOW_MMAP) != 0,
		.parallel_writes = e->minor >= PARALLEL_MINOR,
		.names_drift = e->minor < FIRM_NAMES_MINOR,
		.writes_late = e->may_copy_pages || e->minor < NO_COPIES_MINOR,
		.clears_padding = e->minor >= NO_COPIES_MINOR,
		.prunes = e->takes_prune,
		.large_folios = e->offered & MOUNT_HAS_SYNCFS || e->minor >= FOLIOS_MINOR,
		.background = is_lowered ? e->user_background : e->max_background};
}
