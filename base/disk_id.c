#include "base/disk_id.h"

#include <fcntl.h>
#include <linux/btrfs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

/* FNV-1a */
static uint64_t mix(uint64_t h, const void *p, size_t len)
{
	const uint8_t *b = p;

	for (size_t i = 0; i < len; i++)
		h = (h ^ b[i]) * 0x100000001b3ull;
	return h;
}

/* Each subvolume of a btrfs has its own device number, but all share the free space. */
static uint64_t mix_file_system(uint64_t h, const char *dir, dev_t device)
{
	struct btrfs_ioctl_fs_info_args info = {0};
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool is_btrfs = fd >= 0 && ioctl(fd, BTRFS_IOC_FS_INFO, &info) == 0;

	if (fd >= 0)
		close(fd);
	return is_btrfs ? mix(h, info.fsid, sizeof(info.fsid)) : mix(h, &device, sizeof(device));
}

uint64_t disk_id(const char *dir)
{
	char boot[64] = "";
	struct stat st;
	FILE *f;

	if (stat(dir, &st) != 0)
		return 0;
	f = fopen("/proc/sys/kernel/random/boot_id", "re");
	if (f) {
		if (!fgets(boot, sizeof(boot), f))
			boot[0] = '\0';
		(void)fclose(f);
	}
	return mix_file_system(mix(0xcbf29ce484222325ull, boot, strlen(boot)), dir, st.st_dev);
}
