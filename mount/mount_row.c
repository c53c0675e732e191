#include "mount/mount_row.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "base/parse.h"
#include "base/proc.h"
#include "mount/mount_type.h"

/* The next field, with \ooo turned into bytes; "" behind the last one. */
static const char *next_field(char **rest)
{
	char *field = strsep(rest, " \n"), *to = field;

	if (!field)
		return "";
	for (const char *from = field; *from; from++) {
		if (*from == '\\' && strspn(from + 1, "01234567") >= 3) {
			*to++ = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 |
				       (from[3] - '0'));
			from += 3;
		} else {
			*to++ = *from;
		}
	}
	*to = '\0';
	return field;
}

static bool lists(const char *list, struct slice wanted)
{
	struct slice item;

	while (parse_list_next(&list, &item))
		if (slice_eq(item, wanted))
			return true;
	return false;
}

static unsigned long flags_of(const char *options)
{
	return (lists(options, slice_str("ro")) ? ST_RDONLY : 0ul) |
	       (lists(options, slice_str("nosuid")) ? ST_NOSUID : 0ul) |
	       (lists(options, slice_str("nodev")) ? ST_NODEV : 0ul) |
	       (lists(options, slice_str("noexec")) ? ST_NOEXEC : 0ul);
}

/* ID PARENT MAJOR:MINOR ROOT PLACE OPTIONS [TAG...] - TYPE SOURCE OPTIONS */
static bool parse_row(char *line, struct mount_row *out)
{
	struct mount_row r = {.line = line};
	char *rest = line, *tail = strstr(line, " - "), *minor;
	const char *options, *owner;
	unsigned major;

	r.id = (unsigned)strtoul(next_field(&rest), NULL, 10);
	r.parent = (unsigned)strtoul(next_field(&rest), NULL, 10);
	major = (unsigned)strtoul(next_field(&rest), &minor, 10);
	if (!tail || *minor != ':')
		return false;
	r.device = makedev(major, (unsigned)strtoul(minor + 1, NULL, 10));
	r.root = next_field(&rest);
	r.place = next_field(&rest);
	options = next_field(&rest);
	r.flags = flags_of(options);
	r.idmapped = lists(options, slice_str("idmapped"));
	rest = tail + strlen(" - ");
	r.type = next_field(&rest);
	r.paxfs = mount_type_is_paxfs(r.type);
	r.autofs = strcmp(r.type, "autofs") == 0;
	r.source = next_field(&rest);
	options = next_field(&rest);
	r.flags |= flags_of(options) & ST_RDONLY;
	r.allow_other = lists(options, slice_str("allow_other"));
	owner = strstr(options, ",user_id=");
	r.owner = owner ? (uid_t)strtoul(owner + strlen(",user_id="), NULL, 10) : 0;
	*out = r;
	return true;
}

void mount_scan_release(struct mount_scan *s)
{
	if (s->file)
		(void)fclose(s->file);
	free(s->row.line);
	*s = (struct mount_scan){.error = s->error};
}

bool mount_scan_next(struct mount_scan *s)
{
	char path[PROC_PATH_SIZE] = "/proc/self/mountinfo";
	size_t size = s->len;

	if (s->pid)
		(void)proc_path(path, s->pid, "mountinfo");
	if (!s->file && (s->file = fopen(path, "re")) == NULL)
		s->error = errno;
	while (s->file && getline(&s->row.line, &size, s->file) > 0) {
		s->len = strlen(s->row.line);
		if (parse_row(s->row.line, &s->row))
			return true;
	}
	mount_scan_release(s);
	return false;
}

bool mount_row_same_store(const struct mount_row *a, const struct mount_row *b)
{
	const char *rest = a->source;
	struct slice endpoint;

	while (a->paxfs && parse_list_next(&rest, &endpoint))
		if (lists(b->source, endpoint))
			return true;
	return false;
}
