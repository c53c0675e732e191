# The test decides how much space the node in its own process sees.
$(BUILD)/tests/scenario/kv_node_snapshot_test: LDFLAGS += -Wl,--wrap=engine_space
