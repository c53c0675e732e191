/* The functions of libarchive that pax_writer.c and compression.c load at first use. */
#ifndef PAXFS_TOOLS_BACKUP_ARCHIVE_LIBRARY_H
#define PAXFS_TOOLS_BACKUP_ARCHIVE_LIBRARY_H

#include <archive.h>
#include <archive_entry.h>

/* clang-format off */
#define PAX_FUNCTIONS(X) \
	X(write_new) X(write_set_format_pax) X(write_set_options) X(write_set_bytes_per_block) \
	X(write_open) X(write_header) X(write_data) X(write_close) X(write_free) X(error_string) \
	X(entry_new) X(entry_clear) X(entry_free) X(entry_copy_pathname) X(entry_copy_hardlink) \
	X(entry_copy_symlink) X(entry_set_mode) X(entry_set_uid) X(entry_set_gid) X(entry_set_rdev) \
	X(entry_set_size) X(entry_set_mtime) X(entry_set_atime) X(entry_sparse_add_entry) \
	X(entry_xattr_add_entry) X(entry_acl_add_entry) X(write_finish_entry) \
	X(write_add_filter_gzip)

#define COMPRESSION_FUNCTIONS(X) \
	X(write_new) X(write_add_filter_by_name) X(write_set_format_raw) X(write_set_bytes_per_block) \
	X(write_open) X(write_header) X(write_data) X(write_close) X(free) X(error_string) \
	X(entry_new) X(entry_free) X(entry_set_mode) X(read_new) X(read_support_filter_gzip) \
	X(read_support_filter_zstd) X(read_support_format_raw) X(read_open) X(read_next_header) \
	X(read_data)
/* clang-format on */

#endif
