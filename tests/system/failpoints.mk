FP_LOAD_OBJ := $(BUILD)/tests/system/programs/fp_load_work.o $(BUILD)/tests/system/programs/fp_load_checks.o
$(BUILD)/tests/system/programs/fp_load: $(FP_LOAD_OBJ)

# Only the files that include base/failpoint.h are compiled again. The linker prefers them to those in the libraries.
SRC_failpoints := $(sort $(shell grep -rl --include='*.c' '"base/failpoint.h"' $(FOLDERS) tools))
$(BUILD)/%.fp.o: %.c
	@mkdir -p $(@D)
	@echo "  CC    $< (failpoints)"
	$(Q)$(CC) $(CPPFLAGS) -DPAXFS_FAILPOINTS $(CFLAGS) $(CONVERSION) -c -o $@ $<

$(BUILD)/failpoints/paxfs: $(BUILD)/tools/paxfs_main.o $(SRC_failpoints:%.c=$(BUILD)/%.fp.o) $(call libs_of,tools)
	$(call LINK,)

# Each case of each file has a point here.
QUICK_POINTS := log_promise log_after_write log_roll flush_after patch_moving snapshot_read \
	send_txn_vote send_txn_decision apply_decide_after apply_step_after answer_exec \
	mark_after level_logged join_before_cluster learner_installed stop_applied retire_after replace_moved_one \
	apply_move_give apply_move_take cell_synced cell_claimed cell_released cell_punched \
	claim_granted claim_expired claim_batch_before claim_batch_after

.PHONY: failpoints-build failpoints failpoints-quick failover kill-rounds
failpoints-build: $(BUILD)/failpoints/paxfs ## Build paxfs with failpoints, in build/failpoints/

RUN_FAILPOINTS = BUILD=$(BUILD) tests/system/run.sh failpoints failpoints_shards failpoints_patch failpoints_change failpoints_data failpoints_floor
failpoints: all helpers failpoints-build ## Hit every failpoint (a fresh few; ALL=1 all; POINTS="..." these)
	@$(RUN_FAILPOINTS)

failpoints-quick: all helpers failpoints-build ## Hit a fixed choice of failpoints
	@SEED=1 POINTS="$(QUICK_POINTS)" $(RUN_FAILPOINTS)

failover: all helpers failpoints-build ## Measure the stall that a lost leader causes (FAILOVER_KILLS=100)
	@BUILD=$(BUILD) tests/system/run.sh failover

kill-rounds: all helpers ## kill -9 of all nodes at once, again and again (KILL_ROUNDS=200)
	@BUILD=$(BUILD) tests/system/run.sh kill_rounds fp_signals
