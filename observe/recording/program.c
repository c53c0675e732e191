#include "observe/recording/program.h"

#include <fcntl.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "observe/recording/stacks.h"

/* ---- the build id ---- */

static size_t padded(size_t len)
{
	return (len + 3) & ~(size_t)3;
}

static void find_id(const uint8_t *notes, size_t size, char *out)
{
	ElfW(Nhdr) n = {0};

	for (size_t at = 0; at + sizeof(n) <= size; at += padded(n.n_descsz)) {
		memcpy(&n, notes + at, sizeof(n));
		at += sizeof(n) + padded(n.n_namesz);
		if (n.n_type != NT_GNU_BUILD_ID)
			continue;
		for (size_t i = 0; i < n.n_descsz && i < PROGRAM_ID_SIZE / 2; i++)
			snprintf(out + 2 * i, 3, "%02x", notes[at + i]);
	}
}

static int search_first_file(struct dl_phdr_info *file, size_t size, void *out)
{
	(void)size;
	for (const ElfW(Phdr) *p = file->dlpi_phdr; p < file->dlpi_phdr + file->dlpi_phnum; p++)
		if (p->p_type == PT_NOTE) /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
			find_id((const uint8_t *)(file->dlpi_addr + p->p_vaddr), p->p_memsz, out);
	return 1;
}

void program_build_id(char out[PROGRAM_ID_SIZE])
{
	out[0] = '\0';
	dl_iterate_phdr(search_first_file, out);
}

/* ---- names ---- */

struct symbols {
	struct buf table, names;
};

static bool read_at(int fd, uint64_t at, void *to, size_t len)
{
	return pread(fd, to, len, (off_t)at) == (ssize_t)len;
}

static bool read_section(int fd, const ElfW(Shdr) *s, struct buf *out)
{
	buf_resize(out, s->sh_size);
	return buf_ok(out) && read_at(fd, s->sh_offset, out->data, out->len);
}

static bool read_symbols(int fd, struct symbols *out)
{
	ElfW(Ehdr) file;
	ElfW(Shdr) s;

	if (!read_at(fd, 0, &file, sizeof(file)))
		return false;
	for (size_t i = 0; i < file.e_shnum; i++)
		if (read_at(fd, file.e_shoff + i * sizeof(s), &s, sizeof(s)) && s.sh_type == SHT_SYMTAB)
			return read_section(fd, &s, &out->table) &&
			       read_at(fd, file.e_shoff + s.sh_link * sizeof(s), &s, sizeof(s)) &&
			       read_section(fd, &s, &out->names);
	return false;
}

static void name_frame(const struct symbols *all, struct slice line, struct buf *out)
{
	const ElfW(Sym) *s = (const void *)all->table.data;
	char text[64] = "";
	uint64_t offset;

	memcpy(text, line.p, line.len < sizeof(text) ? line.len : 0);
	if (strncmp(text, STACKS_OWN_FRAME, strlen(STACKS_OWN_FRAME)) != 0)
		return;
	offset = strtoull(text + strlen(STACKS_OWN_FRAME), NULL, 16);
	for (size_t left = all->table.len / sizeof(*s); left > 0; left--, s++) {
		if (offset - s->st_value >= s->st_size || ELF64_ST_TYPE(s->st_info) != STT_FUNC)
			continue;
		buf_add_u8(out, ' ');
		buf_add_slice(out, slice_str((const char *)all->names.data + s->st_name));
		return;
	}
}

void program_name_frames(struct slice stacks, struct buf *out)
{
	int fd = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
	struct symbols all = {BUF_INIT, BUF_INIT};
	bool known = fd >= 0 && read_symbols(fd, &all);

	for (size_t begin = 0, at = 0; at < stacks.len; at++) {
		if (known && stacks.p[at] == '\n') {
			name_frame(&all, slice_of(stacks.p + begin, at - begin), out);
			begin = at + 1;
		}
		buf_add_u8(out, stacks.p[at]);
	}
	buf_release(&all.table);
	buf_release(&all.names);
	if (fd >= 0)
		close(fd);
}
