/* RocksDB, loaded when an engine opens: linking it would add 5 ms to the start of every command. */
#ifndef PAXFS_KV_ENGINE_ROCKS_LIBRARY_H
#define PAXFS_KV_ENGINE_ROCKS_LIBRARY_H

#include <rocksdb/c.h>

#include "base/msg.h"

/* clang-format off */
#define ROCKS_FUNCTIONS(X) \
	X(approximate_sizes_cf) X(block_based_options_create) X(block_based_options_destroy) \
	X(block_based_options_set_block_cache) X(block_based_options_set_block_size) \
	X(block_based_options_set_cache_index_and_filter_blocks) \
	X(block_based_options_set_cache_index_and_filter_blocks_with_high_priority) \
	X(block_based_options_set_filter_policy) X(block_based_options_set_format_version) \
	X(block_based_options_set_index_type) X(block_based_options_set_metadata_block_size) \
	X(block_based_options_set_partition_filters) \
	X(block_based_options_set_pin_l0_filter_and_index_blocks_in_cache) \
	X(block_based_options_set_pin_top_level_index_and_filter) \
	X(block_based_options_set_whole_key_filtering) X(cache_create_lru_opts) X(cache_destroy) \
	X(cache_get_usage) X(cache_set_capacity) X(cancel_all_background_work) X(close) \
	X(column_family_handle_destroy) X(compact_range_cf_opt) X(compactoptions_create) \
	X(compactoptions_destroy) X(compactoptions_set_bottommost_level_compaction) \
	X(compactoptions_set_exclusive_manual_compaction) X(create_iterator) X(create_iterator_cf) \
	X(create_mem_env) X(create_snapshot) X(disable_file_deletions) X(disable_manual_compaction) \
	X(enable_file_deletions) X(env_destroy) X(filterpolicy_create_bloom_full) X(flush) X(flush_cf) \
	X(flushoptions_create) X(flushoptions_destroy) X(free) X(get_options_from_string) \
	X(get_pinned_cf) X(iter_destroy) X(iter_get_error) X(iter_key) X(iter_next) X(iter_seek) \
	X(iter_seek_to_first) X(iter_valid) X(iter_value) X(livefiles) X(livefiles_column_family_name) \
	X(livefiles_count) X(livefiles_deletions) X(livefiles_destroy) X(livefiles_largestkey) \
	X(livefiles_level) X(livefiles_smallestkey) X(lru_cache_options_create) \
	X(lru_cache_options_destroy) X(lru_cache_options_set_capacity) \
	X(lru_cache_options_set_num_shard_bits) X(open) X(open_column_families) \
	X(open_for_read_only_column_families) X(options_add_compact_on_deletion_collector_factory) \
	X(options_create) X(options_create_copy) X(options_destroy) \
	X(options_set_advise_random_on_open) X(options_set_arena_block_size) \
	X(options_set_atomic_flush) X(options_set_blob_compression_type) \
	X(options_set_blob_file_size) X(options_set_blob_gc_age_cutoff) \
	X(options_set_blob_gc_force_threshold) X(options_set_block_based_table_factory) \
	X(options_set_bytes_per_sync) X(options_set_compression) X(options_set_compression_per_level) \
	X(options_set_create_if_missing) X(options_set_create_missing_column_families) \
	X(options_set_disable_auto_compactions) X(options_set_enable_blob_files) \
	X(options_set_enable_blob_gc) X(options_set_env) X(options_set_info_log_level) \
	X(options_set_keep_log_file_num) X(options_set_level0_slowdown_writes_trigger) \
	X(options_set_level0_stop_writes_trigger) X(options_set_level_compaction_dynamic_level_bytes) \
	X(options_set_max_background_jobs) X(options_set_max_bytes_for_level_base) \
	X(options_set_max_file_opening_threads) X(options_set_max_log_file_size) \
	X(options_set_max_manifest_file_size) X(options_set_max_open_files) \
	X(options_set_max_write_buffer_number) X(options_set_memtable_prefix_bloom_size_ratio) \
	X(options_set_memtable_whole_key_filtering) X(options_set_min_blob_size) \
	X(options_set_paranoid_checks) X(options_set_stats_dump_period_sec) \
	X(options_set_stats_persist_period_sec) X(options_set_target_file_size_base) \
	X(options_set_use_direct_reads) X(options_set_write_buffer_size) X(pinnableslice_destroy) \
	X(pinnableslice_value) X(property_int) X(property_int_cf) X(property_value_cf) X(put) \
	X(readoptions_create) X(readoptions_destroy) \
	X(readoptions_set_background_purge_on_iterator_cleanup) X(readoptions_set_fill_cache) \
	X(readoptions_set_ignore_range_deletions) X(readoptions_set_iterate_upper_bound) \
	X(readoptions_set_read_tier) X(readoptions_set_snapshot) X(readoptions_set_verify_checksums) \
	X(release_snapshot) X(set_options_cf) X(set_perf_level) X(suggest_compact_range_cf) X(write) \
	X(writebatch_clear) X(writebatch_count) X(writebatch_create) X(writebatch_data) \
	X(writebatch_delete_cf) X(writebatch_delete_range) X(writebatch_delete_range_cf) \
	X(writebatch_destroy) X(writebatch_put_cf) X(writebatch_singledelete_cf) X(writeoptions_create) \
	X(writeoptions_destroy) X(writeoptions_disable_WAL)
/* clang-format on */

#define ROCKS_POINTER(name) typeof (&rocksdb_##name)(name);
extern struct rocks_library {
	ROCKS_FUNCTIONS(ROCKS_POINTER)
} rocksdb;
#undef ROCKS_POINTER

int rocks__library_load(struct msg *m); /* from any thread. ERR_UNSUPPORTED; it stays loaded */

#endif
