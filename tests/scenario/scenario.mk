# The test decides how much space the node in its own process sees.
$(BUILD)/tests/scenario/kv_node_snapshot_test: LDFLAGS += -Wl,--wrap=engine_space
$(BUILD)/tests/scenario/kv_node_patch_test: LDFLAGS += $(foreach w,install_finish patch_move patch_unmoved \
	changes_load,-Wl,--wrap=engine_$(w)) -Wl,--wrap=kv__answer
$(BUILD)/tests/scenario/fs_handover_test $(BUILD)/tests/scenario/fs_push_test: $(call libs_of,kv_node)
$(BUILD)/tests/scenario/fs_tenant_test $(BUILD)/tests/scenario/fs_reader_test: $(call libs_of,kv_node)
$(BUILD)/tests/scenario/admin_mirror_test $(BUILD)/tests/scenario/admin_promotion_test \
$(BUILD)/tests/scenario/fs_listing_test: $(call libs_of,kv_node)
$(BUILD)/tests/scenario/fs_push_test: LDFLAGS += -Wl,--wrap=net_send,--wrap=net_conn_round_trip_ns
