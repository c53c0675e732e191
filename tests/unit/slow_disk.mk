# Tests that use tests/lib/slow_disk.h.
SLOW_DISK := -Wl,--wrap=dlsym,--wrap=preadv2
$(BUILD)/tests/unit/kv/replica/kv_warm_test $(BUILD)/tests/scenario/kv_node_cold_test: LDFLAGS += $(SLOW_DISK)
