#include "base/log_priority.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Children inherit the variable even if their output goes elsewhere, so it names device and inode. */
const char *log_priority_prefix(int fd, enum log_level level)
{
	static const char *const prefixes[] = {
		[LOG_DEBUG_] = "<7>", [LOG_INFO_] = "<6>", [LOG_WARN_] = "<4>", [LOG_ERROR_] = "<3>"};
	const char *journal = getenv("JOURNAL_STREAM");
	struct stat st;
	char own[48];

	if (!journal || fstat(fd, &st) != 0)
		return "";
	(void)snprintf(own, sizeof(own), "%ju:%ju", (uintmax_t)st.st_dev, (uintmax_t)st.st_ino);
	return strcmp(journal, own) == 0 ? prefixes[level] : "";
}
