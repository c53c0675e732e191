# A library to be preloaded is built as one; no sanitizer in it, for it must come before theirs.
PRELOADED := $(patsubst %,$(BUILD)/tests/system/programs/%.so,faultio latejobs nouserns wallclock xstate)
$(PRELOADED): $(BUILD)/%.so: %.c
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	$(Q)$(CC) $(CPPFLAGS) -O2 -g $(WARN) -fPIC -shared -o $@ $< -ldl -lpthread
helpers: $(PRELOADED)

# histload records with the code that the checkers read with.
HISTLOAD_OBJ := $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/system/programs/histload_[!m]*.c) tests/lib/txn_interactive.c \
	$(filter-out %_main.c %_test.c,$(wildcard tests/check/history*.c)))
$(BUILD)/tests/system/programs/histload: $(HISTLOAD_OBJ)

$(BUILD)/tests/system/programs/pagerace: $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/system/programs/pagerace_*.c))
$(BUILD)/tests/system/programs/differ: $(patsubst %.c,$(BUILD)/%.o,$(wildcard tests/system/programs/differ_*.c))
$(BUILD)/tests/system/programs/bystander: private LIBS += -llmdb
$(BUILD)/tests/system/programs/coherence: $(BUILD)/tests/system/programs/coherence_races.o
$(BUILD)/tests/system/programs/spread_tables: $(BUILD)/tests/lib/kv_engine_tables.o

# The last release, built from this clone's history. Only the command stays: the Makefile would read its *.d files.
include tests/system/lib/release_lib.sh
.PHONY: releases
releases: $(BUILD)/releases/$(RELEASE_COMMIT)/paxfs ## Build the last release, which tests run beside this version

$(BUILD)/releases/%/paxfs:
	@echo "  MAKE  $@"
	$(Q)mkdir -p $(@D) && tree=$$(mktemp -d) && trap 'rm -rf "$$tree"' EXIT && \
		{ git -c safe.directory='*' archive -o "$$tree/tar" $* || \
			! echo "commit $* is missing: use a clone with its whole history"; } && \
		tar -C "$$tree" -xf "$$tree/tar" && \
		$(MAKE) -s -C "$$tree" BUILD=build CC=$(CC) WARN='-std=c23 -w' OPT='-O0 -pipe' CONVERSION= SAN= all >/dev/null && \
		mv "$$tree/build/paxfs" $@

$(BUILD)/paxfs: $(if $(findstring thread,$(SAN)),$(BUILD)/tests/system/programs/tsan_join.o)

.PHONY: tsan-mounts
tsan-mounts: tsan-build helpers ## Real nodes and mounts with ThreadSanitizer (as root)
	@BUILD=$(BUILD) PAXFS=$(abspath $(BUILD))-tsan/paxfs $(TSAN_RUN) tests/system/run.sh threads bulk

.PHONY: huge
huge: all helpers ## A million entries, 100,000 directories, 20 GiB (HUGE_NODES=1; ENTRIES=n ...: see huge.sh)
	@HUGE=full PAXFS=$(abspath $(BUILD))/paxfs PROG=$(abspath $(BUILD))/tests/system/programs tests/system/files/huge.sh

.PHONY: txn-huge
txn-huge: all helpers ## Transactions of 100,000 files and 10 GB; 12 kills of each kind in others (as root)
	@TXN_KILLS=12 LANES=1 LIMIT_S=3600 BUILD=$(BUILD) tests/system/run.sh txn_huge txn_faults

.PHONY: elastic
elastic: all helpers releases ## The long forms of the tests of stores that change: 5 GiB, 50 changes (as root)
	@ELASTIC=full LANES=1 LIMIT_S=3600 BUILD=$(BUILD) \
		tests/system/run.sh pauses move_rate elastic versions healing

.PHONY: test-debian13
test-debian13: ## Build and test in a Debian 13 root (as root; DEBIAN_ROOT=dir keeps it, MIRROR=url)
	@JOBS=$(JOBS) tests/system/special/debian13.sh

.PHONY: test-arm64
test-arm64: ## Build with a cross compiler, and test checksums and fibers under qemu-user (as root)
	@$(GIVE_BACK) BUILD=$(BUILD) JOBS=$(JOBS) tests/system/special/arm64.sh

.PHONY: spread
spread: all helpers ## Let the balancer spread the load of one group, rest, and merge shards (as root)
	@BUILD=$(BUILD) tests/system/run.sh spread

.PHONY: test-luks
test-luks: all helpers $(BUILD)/kernels/6.1/vmlinuz ## The manual's recipe for LUKS, on Debian's Linux 6.1 in QEMU
	@BUILD=$(BUILD) tests/kernels/guest.sh 6.1 tests/system/run.sh luks
