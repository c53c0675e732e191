# The simulator: the product's own objects, but for what it replaces; see README.md.
SIM_SRC := $(wildcard tests/sim/*.c tests/sim/world/*.c tests/sim/workloads/*.c tests/sim/faults/*.c) \
	tests/lib/txn_interactive.c tests/lib/cell_fault.c
SIM_OBJ := $(SIM_SRC:%.c=$(BUILD)/%.o)
SIM_FOLDERS := admin fs kv_node $(DEPS_kv_node)
SIM_LIBS := $(foreach f,$(SIM_FOLDERS),$(BUILD)/lib$(f).a) $(BUILD)/libcheck.a
SIM_WRAP := wal__damaged kv_roster_add_group engine_space space_plan space_settle space_admit \
	engine_patch_new engine_patch_decide engine_patch_move engine_changes_limit kv_apply_open kv_apply_run \
	pthread_create pthread_join pthread_setname_np pthread_mutex_lock pthread_cond_wait \
	engine_warm engine_waited_ns net_conn_round_trip_ns kv_chain_hear kv_chain_packed \
	pthread_cond_clockwait \
	pthread_cond_signal malloc_trim clock_gettime mkdir paxos_start paxos_free paxos_step tsm_end_entry \
	tsm_request_encode reservations_examine tsm_command_commit txn__reply txn__client_close getpid fopen \
	kv__lease_open kv__lease_leave kv__lease_answer kv__read kv_news_decode known_trim \
	txn__store_put txn__store_del txn__carry_out txn__decided txn__single_run txn__history_keep \
	kv__snap_survey kv_lessor_admit kv_lessor_settle kv_lessor_grant kv__send_news \
	tsm_begin_entry engine_put engine_del net_listen datadir_write datadir_identity_update kv__installed_write \
	engine__tally_verify engine__reader_open \
	engine_snapshot_next kv__gate_passes net_send kv_steer_call \
	kv_scrubber_vote kv_scrubber_tick kv__session_end tsm_config_default tsm_page_decode \
	kv_client_bury kv_client_forget kv_client_resume_leases kv__defer_expires hold__reap_claimed \
	txn_overlay_step cell_claim engine_move_block cell_offer_new cell_flush_end claim__fetch_ahead claim__await \
	wal_open cell_items_settle fs_raise_both cell_store_open cell_origin_of cell_put cell__note_set \
	cell_read engine_mend_take engine__staged_put engine__swap \
	txn__store_put_tail engine_put_joined nanosleep \
	txn__stored_export kv__call_group fs__tracker_after kv_feed_open tsm_read_stored kv__keys_enrol
SIM_COMMIT := $(shell git rev-parse --short HEAD 2>/dev/null)

$(BUILD)/tests/sim/sim_main.o: CPPFLAGS += -DSIM_COMMIT='"$(SIM_COMMIT)"'

# What is replaced comes first: the linker takes no second definition out of an archive. The engine
# that is left out is RocksDB's.
$(BUILD)/paxfs-sim: $(SIM_OBJ) $(SIM_LIBS)
	@echo "  LINK  $@"
	$(Q)$(CC) $(LDFLAGS) $(foreach w,$(SIM_WRAP),-Wl,--wrap=$(w)) -o $@ $(SIM_OBJ) \
		-Wl,--start-group $(SIM_LIBS) -Wl,--end-group -lssl -lcrypto -lpthread $(LIBS_base) -lm

.PHONY: sim sim-long sim-quick sim-test sim-fresh sim-reseed hunt
SEED ?=
SEEDS ?=
LOAD ?=
HOURS ?= 1
SIM_SHAPE = $(LOAD:%=--load %) $(MEMBERS:%=--members %) $(ATTACK:%=--attack %) $(LENGTH:%=--seconds %) \
	$(DOOR:%=--door %) $(DISKS:%=--disks %) $(if $(SNAPSHOTS),--snapshots) $(if $(SHARDS),--shards) \
	$(if $(CELLS),--cells) $(LEVEL:%=--level %)
sim: $(BUILD)/paxfs-sim ## Simulate: SEED=n replays one with a trace, SEEDS=n runs so many
	@$(BUILD)/paxfs-sim $(SIM_SHAPE) \
		$(if $(SEED),--seed $(SEED) --trace,--jobs $(JOBS) --seeds $(or $(SEEDS),100))

sim-long: $(BUILD)/paxfs-sim ## Simulate fresh seeds for HOURS=h
	@$(BUILD)/paxfs-sim $(SIM_SHAPE) --quiet --jobs $(JOBS) --hours $(HOURS)

sim-fresh: $(BUILD)/paxfs-sim ## Simulate SEEDS=300 fresh seeds; each that fails says how to replay it
	@$(BUILD)/paxfs-sim --quiet --jobs $(JOBS) --fresh --seeds $(or $(SEEDS),300)

sim-quick: $(BUILD)/paxfs-sim ## The simulator's part of `make test`: 32 fixed seeds
	@BUILD=$(BUILD) JOBS=$(JOBS) tests/sim/test.sh --quick

sim-test: $(BUILD)/paxfs-sim ## The simulator's part of `make test-full`: known seeds, and fixed ones
	@BUILD=$(BUILD) JOBS=$(JOBS) tests/sim/test.sh

sim-reseed: $(BUILD)/paxfs-sim ## Find a seed that reaches the coverage mark MARK=name, and write it into seeds.txt
	@BUILD=$(BUILD) JOBS=$(JOBS) tests/sim/seeds.sh --find $(MARK)

hunt: ## Look for bugs with fresh seeds, fuzzers, mutants, faults (as root; PARTS="sim fuzz ..." some)
	@BUILD=$(BUILD) JOBS=$(JOBS) MAKE="$(MAKE)" tests/hunt.sh
