/* synthetic_backup: prints the archive of a tree without data, and needs no store. Each line of
 * input is an entry below the top, and may be invalid:
 *
 *     DEPTH INODE MODE NLINK NAME [TARGET]
 *
 * NLINK 0 stands for a further name. */
#include <stdio.h>
#include <sys/stat.h>

#include "base/crc32c.h"
#include "tools/backup/backup_internal.h"

int main(void)
{
	struct backup_head head = {.id = 1, .entries = 1};
	struct fs_tree_entry e = {.attr.mode = S_IFDIR | 0755};
	struct backup_trailer t = {.format = BACKUP_FORMAT};
	struct buf entries = BUF_INIT, out = BUF_INIT;
	const struct backup_contents none = {0};
	char line[1024];
	int status = 0;

	backup__put_entry(&entries, t.format, &e, &none);
	for (; fgets(line, sizeof(line), stdin); head.entries++) {
		char name[256] = "", target[256] = "";
		unsigned ino = 0;

		status |= sscanf(line, "%u %u %o %u %255s %255s", &e.depth, &ino, &e.attr.mode,
				 &e.attr.nlink, name, target) < 5;
		e.attr.ino = ino;
		e.name = slice_str(name);
		e.target = slice_str(target);
		e.link = e.attr.nlink ? NULL : "";
		backup__put_entry(&entries, t.format, &e, &none);
	}
	backup__put_head(&out, t.format, &head);
	buf_add_slice(&out, buf_slice(&entries));
	t.records_len = out.len;
	t.manifest_crc = crc32c(0, out.data, out.len);
	backup__put_trailer(&out, &t);
	buf_add_zeros(&out, BACKUP_TAR_END);
	status |= fwrite(out.data, 1, out.len, stdout) != out.len;
	buf_release(&entries);
	buf_release(&out);
	return status;
}
