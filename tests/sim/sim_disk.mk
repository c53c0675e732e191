# The simulated disk by itself, for its unit test: the simulator links all objects of the folder.
DEPS_sim := kv_node $(DEPS_kv_node)
SIM_DISK_SRC := $(wildcard tests/sim/world/sim_disk*.c tests/sim/world/sim_engine*.c tests/sim/world/sim_datadir.c)
$(BUILD)/libsim.a: $(SIM_DISK_SRC:%.c=$(BUILD)/%.o)
	@echo "  AR    $@"
	$(Q)rm -f $@ && ar rcs $@ $^

$(BUILD)/tests/unit/sim/sim_disk_test $(BUILD)/tests/unit/sim/sim_engine_test: LDFLAGS += $(patsubst %,-Wl$(comma)--wrap=%,mkdir fopen getpid)
