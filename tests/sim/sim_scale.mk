# The cost model: the simulator's world without its faults and checks; see scale/README.md.
SCALE_SRC := $(wildcard tests/sim/scale/*.c tests/sim/world/*.c) tests/lib/cell_fault.c
SCALE_WRAP := $(filter pthread_%,$(SIM_WRAP)) malloc_trim clock_gettime mkdir getpid fopen nanosleep \
	tsm_begin_entry tsm_apply tsm_read kv_apply_run

$(BUILD)/paxfs-scale: $(SCALE_SRC:%.c=$(BUILD)/%.o) $(call libs_of,kv_node)
	$(call LINK,$(foreach w,$(SCALE_WRAP),-Xlinker --wrap=$(w)))

.PHONY: sim-scale
sim-scale: $(BUILD)/paxfs-scale ## Predict the throughput of 16 and 100 nodes (COSTS=file of `bench/run.sh cost`)
	@$(BUILD)/paxfs-scale $(or $(COSTS),--tuned tests/sim/scale/measured.txt)

sim-test: $(BUILD)/paxfs-scale
