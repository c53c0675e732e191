# paxfs: one GNU Makefile for all folders. V=1 shows full commands; BUILD=dir builds elsewhere.
# `make help` lists the targets.
MAKEFLAGS += --no-builtin-rules
BUILD ?= build
JOBS ?= $(shell nproc 2>/dev/null || echo 2)
PREFIX ?= /usr/local
DESTDIR ?=
VERSION := $(shell sed -n 's/^.define PAXFS_VERSION "\(.*\)"/\1/p' base/version.h)
# For `up` and `down`. NODES, GROUPS and MOUNT_OPTIONS: 3, 16 and none for a new store, then what it has.
DATA ?= ./run/data
MNT ?= ./run/mnt
NODES ?=
GROUPS ?=
MOUNT_OPTIONS ?=
# paxfs is written in C23, and needs GCC 16 or clang 22. kind_of gives gcc or clang, or nothing for an older compiler.
kind_of = $(strip $(shell printf '#if __clang_major__ >= 22\nclang\n#elif __GNUC__ >= 16\ngcc\n#endif\n' | \
	$(1) -E -P - 2>/dev/null))
ifeq ($(origin CC),default)
CC := $(if $(call kind_of,gcc),gcc,clang-22)
endif
CC_KIND := $(call kind_of,$(CC))
V ?= 0
Q := $(if $(filter 1,$(V)),,@)
# -g1 gives stack traces their lines. OPT="-O2 -g" makes the same code, and adds variables for a debugger.
OPT ?= -O2 -g1
SAN ?=

WARN := -std=c23 -Wall -Wextra -Wpedantic -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wvla \
	-Wformat=2 -Wundef -Wcast-align -Wlogical-op -Wduplicated-cond -Wnull-dereference \
	-Wimplicit-fallthrough=5 -Werror
# clang lacks three of them. Unlike gcc, it would refuse wrappers of vprintf(), short initialisers,
# the macros of libbsd, and CHECK(!"text").
WARN_clang := $(filter-out -Wlogical-op -Wduplicated-cond -Wimplicit-fallthrough=5,$(WARN)) \
	-Wno-format-nonliteral -Wno-missing-field-initializers -Wno-gnu-statement-expression
CONVERSION_clang := -Wconversion -Wno-string-conversion
CPPFLAGS += -I. -D_GNU_SOURCE -MMD -MP -DFUSE_USE_VERSION=314
# Sanitizers have checks of their own, and FORTIFY needs the optimiser.
HARDEN := -fPIE -fstack-protector-strong -fstack-clash-protection \
	$(if $(SAN)$(filter -O0,$(OPT)),,-D_FORTIFY_SOURCE=3)
CFLAGS += $(OPT) $(WARN) $(HARDEN) -fno-omit-frame-pointer $(SAN)
# A variable that nobody initialised then holds the same wild value on every machine.
CFLAGS += $(if $(findstring -fsanitize,$(SAN)),-ftrivial-auto-var-init=pattern)
CONVERSION := -Wconversion
ifeq ($(CC_KIND),gcc)
# Without it, `= {0}` clears only the first member of a union, and may leave out padding.
CFLAGS += -fzero-init-padding-bits=all
else ifeq ($(CC_KIND),clang)
WARN := $(WARN_clang)
CONVERSION := $(CONVERSION_clang)
else
# Only a target that compiles expands this, so `make up` can install a compiler first.
CFLAGS += $(error paxfs needs GCC 16 or clang 22, but CC=$(CC) is older or missing. \
	Run sudo ./deps.sh build, and leave CC unset)
endif
LDFLAGS += $(SAN) -pie -Wl,--as-needed,--build-id,-z,relro,-z,now,-z,noexecstack

FUSE_CFLAGS := $(shell pkg-config --cflags fuse3 2>/dev/null | sed 's/-I/-isystem /g')
# msgpack-c took that name, for its library too, in version 6.
LIBS_base := $(shell pkg-config --libs msgpack-c 2>/dev/null || pkg-config --libs msgpack 2>/dev/null) -lbsd
LIBS_net := -luv
# Only some tests link these. The product loads them later, so the linker cannot see what to export for them.
LIBS_LOADED := -lrocksdb -lssl -lcrypto
ROCKS_EXPORTS := -Wl,--export-dynamic-symbol=_ZN7rocksdb6crc32c6ExtendEjPKcm
ROCKS_SONAME = $(shell objdump -p $$($(CC) -print-file-name=librocksdb.so) | awk '$$1 == "SONAME" { print $$2 }')
LIBS_mount := $(shell pkg-config --libs fuse3 2>/dev/null)
LIBS_tools := -ljansson
LIBS := $(LIBS_tools) $(LIBS_mount) $(LIBS_net) $(LIBS_base) -lpthread -lm

# Libraries in dependency order, lowest first: folder a/b becomes liba_b.a. DEPS_ says what a library may
# use, and unit tests link no more than that. The rooms of fs/ call each other, so they are one library.
# Scripts read the next line through tests/folders.sh.
FOLDERS := base net cell wal consensus txn kv kv/client kv/catalog kv/engine kv/engine/rocks kv/lease kv/replica kv/datadir kv/node fs admin serve observe mount
ROOMS_fs := fs/*/*.c
ROOMS_txn := txn/machine/*.c
ROOMS_kv := kv/roster/*.c kv/roster/plan/*.c kv/access/*.c kv/space/*.c kv/repair/*.c kv/chain/*.c
ROOMS_kv_node := kv/node/*/*.c
ROOMS_admin := admin/*/*.c
ROOMS_observe := observe/*/*.c
ROOMS_mount := mount/*/*.c
DEPS_base :=
DEPS_net := base
DEPS_cell := base
DEPS_wal := cell base
DEPS_consensus := base
DEPS_txn := base
DEPS_kv := txn net base
DEPS_kv_client := kv txn net base
DEPS_kv_catalog := kv_client $(DEPS_kv_client)
DEPS_kv_engine := cell base
DEPS_kv_engine_rocks := kv_engine $(DEPS_kv_engine)
DEPS_kv_lease := kv txn net base
DEPS_kv_replica := kv_lease kv kv_engine txn consensus wal cell net base
DEPS_kv_datadir := kv txn cell net base
DEPS_kv_node := kv_catalog kv_client kv_datadir kv_engine_rocks kv_replica $(DEPS_kv_replica)
DEPS_fs := kv_catalog $(DEPS_kv_catalog)
DEPS_admin := fs $(DEPS_fs)
DEPS_serve := fs kv_node $(DEPS_kv_node)
DEPS_observe := serve $(DEPS_serve)
DEPS_mount := observe $(DEPS_observe)
DEPS_tools := admin mount $(DEPS_mount)

define FOLDER_rules
SRC_$(2) := $$(wildcard $(1)/*.c $$(ROOMS_$(2)))
OBJ_$(2) := $$(SRC_$(2):%.c=$$(BUILD)/%.o)
$$(BUILD)/lib$(2).a: $$(OBJ_$(2))
	@echo "  AR    $$@"
	$$(Q)rm -f $$@ && ar rcs $$@ $$^
endef
$(foreach f,$(FOLDERS),$(eval $(call FOLDER_rules,$(f),$(subst /,_,$(f)))))

# The command is X_main.c; the rest of tools/ is a library, so that tests can link it.
SRC_tools := $(filter-out %_main.c,$(wildcard tools/*.c tools/*/*.c tools/*/*/*.c libpaxfs/*.c))
OBJ_tools := $(SRC_tools:%.c=$(BUILD)/%.o)
$(BUILD)/libtools.a: $(OBJ_tools)
	@echo "  AR    $@"
	$(Q)rm -f $@ && ar rcs $@ $^

.DEFAULT_GOAL := all
.PHONY: all
SONAME := libpaxfs.so.1
all: $(BUILD)/paxfs $(BUILD)/$(SONAME) ## Build the paxfs command and libpaxfs (the default)

libs_of = $(foreach l,$(1) $(DEPS_$(1)),$(BUILD)/lib$(l).a)

define LINK
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	$(Q)$(CC) $(LDFLAGS) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) \
		-Wl,--end-group $(1) $(ROCKS_EXPORTS) $(LIBS)
endef

$(BUILD)/paxfs: $(BUILD)/tools/paxfs_main.o $(call libs_of,tools)
	$(call LINK,)

# The shared library has objects of its own, without sanitizers: other programs load it.
SRC_shared := $(filter-out %_main.c,$(sort $(wildcard libpaxfs/*.c))) base/err.c base/msg.c base/random.c
$(BUILD)/$(SONAME): override SAN :=
$(BUILD)/$(SONAME): $(SRC_shared:%.c=$(BUILD)/%.pic.o) libpaxfs/libpaxfs.map
	@echo "  LINK  $@"
	$(Q)$(CC) $(filter-out -pie,$(LDFLAGS)) -shared -o $@ $(filter %.o,$^) \
		-Wl,-soname,$(SONAME),--version-script,libpaxfs/libpaxfs.map,-z,defs

$(BUILD)/%.pic.o: %.c
	@mkdir -p $(@D)
	@echo "  CC    $< (shared)"
	$(Q)$(CC) $(CPPFLAGS) $(CFLAGS) $(CONVERSION) -fPIC -c -o $@ $<

# Helpers of the system tests and benchmarks: one program per *_main.c.
HELPER_BIN := $(patsubst %_main.c,$(BUILD)/%,$(wildcard tests/system/programs/*_main.c bench/*_main.c))
$(HELPER_BIN): $(BUILD)/%: $(BUILD)/%_main.o $(call libs_of,tools)
	$(call LINK,)

$(BUILD)/mount/%.o $(BUILD)/tests/%.o: CPPFLAGS += $(FUSE_CFLAGS)
$(BUILD)/tests/%.o: CONVERSION :=
$(BUILD)/kv/engine/rocks/engine_rocks_library.o: CPPFLAGS += -DROCKS_SONAME='"$(ROCKS_SONAME)"'
# ccache 4.7 does not notice a change of a file that #embed names.
$(BUILD)/observe/console/console_page.o: export CCACHE_DISABLE := 1

$(BUILD)/%.o: %.c
	@mkdir -p $(@D)
	@echo "  CC    $<"
	$(Q)$(CC) $(CPPFLAGS) $(CFLAGS) $(CONVERSION) -c -o $@ $<

# A test file is one CUnit binary, linked with one library, what that may use, and tests/lib. The folder
# names the library: tests/unit/kv/node/ links kv/node. Paper and scenario tests begin with its name.
SRC_testlib := $(wildcard tests/lib/*.c)
OBJ_testlib := $(SRC_testlib:%.c=$(BUILD)/%.o)
$(BUILD)/libtest.a: $(OBJ_testlib)
	@echo "  AR    $@"
	$(Q)rm -f $@ && ar rcs $@ $^

TEST_SRC := $(wildcard tests/scenario/*_test.c tests/paper/*_test.c) $(sort $(shell find tests/unit -name '*_test.c'))
TEST_BIN := $(TEST_SRC:%.c=$(BUILD)/%)
library_of = $(subst /,_,$(or $(filter $(1),$(FOLDERS)),$(firstword $(subst /, ,$(1)))))
test_folder = $(strip $(if $(filter tests/unit/%/,$(dir $(1))),\
	$(call library_of,$(patsubst tests/unit/%/,%,$(dir $(1)))),\
	$(patsubst kv,kv_node,$(firstword $(subst _, ,$(notdir $(1)))))))
# The tests of the engine and of replicas run on RocksDB.
test_libs = $(call libs_of,$(1)) $(if $(filter kv_engine kv_replica,$(1)),$(BUILD)/libkv_engine_rocks.a)

# There are many of them, and gold links twice as fast.
TEST_LINKER := $(if $(shell command -v ld.gold),-fuse-ld=gold)

# Most test files take longer to optimise than to run. Fixtures, checkers and the simulator's world run for longer,
# and -O1 compiles them in two thirds of the time. A given OPT applies to all. The plain build reports their warnings.
by_default = $(if $(filter file,$(origin OPT)),$(1))
$(BUILD)/tests/%.o: CFLAGS += $(TEST_OPT)
$(BUILD)/tests/%.o: TEST_OPT = $(call by_default,-O1)
$(BUILD)/tests/%_test.o: TEST_OPT = $(if $(findstring -fsanitize,$(SAN)),-Og -w,$(call by_default,-O0 -U_FORTIFY_SOURCE))
$(BUILD)/tests/unit/kv/engine/% $(BUILD)/tests/unit/net/net_tls_test: private LIBS += $(LIBS_LOADED)
$(BUILD)/tests/fuzz/% $(BUILD)/tests/system/programs/spread_tables: private LIBS += $(LIBS_LOADED)
# It tests the flags of the product.
$(BUILD)/tests/unit/base/base_bounds_test.o: TEST_OPT =

.SECONDEXPANSION:
$(TEST_BIN): $(BUILD)/%: $(BUILD)/%.o $(BUILD)/libtest.a $$(call test_libs,$$(call test_folder,$$*))
	$(call LINK,$(TEST_LINKER) -lcunit)

# A test takes only the objects that it calls. This links all objects of a library, with only what it may use.
BORDERS := $(addprefix $(BUILD)/borders/,$(subst /,_,$(FOLDERS)))
$(BORDERS): $(BUILD)/borders/%: $$(OBJ_$$*) $$(call libs_of,$$*)
	$(call LINK,$(TEST_LINKER) -nostartfiles -e 0) && : >$@

-include csi/csi.mk packaging/kubernetes/kubernetes.mk packaging/dist/dist.mk

# What a folder of tests adds: rules of its own, beside what they build.
-include $(wildcard tests/*/*.mk)

# With sudo, what root builds in a user's tree goes to that user, whose own `make` needs it.
GIVE_BACK = trap 'test "$$(stat -c %u .)" != "$$SUDO_UID" || chown -hR --from=0 "$$SUDO_UID:$$SUDO_GID" \
	$$(ls -d $(BUILD) $(BUILD)-* 2>/dev/null)' EXIT; trap 'exit 130' INT TERM;

# ---- tests ----

# Parts end with a line `N passed, N failed`; tests/run_all.sh adds them up.
RUN_ALL = BUILD=$(BUILD) JOBS=$(JOBS) MAKE="$(MAKE)" tests/run_all.sh
.PHONY: check test test-full test-unit test-unit-quick test-system test-system-quick lint tests tests-quick helpers
check: ## For the edit loop: lints, unit tests, some simulator seeds (no root)
	@$(RUN_ALL) check

test: ## Install what is missing, build, and test each promise and feature in about 7 minutes (as root)
	@$(GIVE_BACK) $(RUN_ALL) quick

test-full: ## The same with sanitizers, mutants, models and all system tests (as root)
	@$(GIVE_BACK) $(RUN_ALL) full

# Each takes about 10 s or more, mostly to start real nodes and engines.
LONG := kv_start_nth fs_listing fs_reader kv_watch_share $(addprefix kv_engine_,scans full nth patch disk many tombstones) \
	$(addprefix kv_node_,repair snapshot patch keys identity members rescue_shards births door large clients claims)
QUICK_BIN := $(filter-out $(foreach t,$(LONG),%/$(t)_test),$(TEST_BIN))
test-unit: $(TEST_BIN) ## Run the unit, paper and scenario tests
test-unit-quick: $(QUICK_BIN) ## The same without the long ones

# Two for each processor, because they wait for disks and timeouts about half of the time.
test-unit test-unit-quick:
	@JOBS=$$((2 * $(JOBS))) tests/run_units.sh $(BUILD) $^

test-system: all helpers releases ## Run the system tests: real mounts, real processes (as root)
	@BUILD=$(BUILD) tests/system/run.sh

test-system-quick: all helpers ## Run the system tests of tests/system/quick.list (as root)
	@BUILD=$(BUILD) tests/system/run.sh --quick

.PHONY: test-confined test-confined-quick
test-confined: all helpers ## Run the suites on mounts that are confined to a volume, in each caching mode (as root)
	@BUILD=$(BUILD) tests/scratch_disk.sh tests/run_confined.sh

test-confined-quick: all helpers ## Run some cases of each of these suites and modes (as root)
	@BUILD=$(BUILD) tests/scratch_disk.sh tests/run_confined.sh --quick

lint: ## Check layering, sizes, names, purity, READMEs, this list and shell scripts
	@BUILD=$(BUILD) JOBS=$(JOBS) tests/lint/run.sh

.PHONY: lint-c lint-scripts lint-clang lint-record
ANALYSE = BUILD=$(BUILD) JOBS=$(JOBS) tests/lint/analyse.sh
lint-c: ## cppcheck and clang-tidy over the C files that are younger than these checks (FILES="...": these)
	@$(ANALYSE) $(if $(filter command line,$(origin FILES)),$(FILES))

lint-scripts: ## ruff, mypy and ESLint over the Python and JavaScript of libpaxfs and its tests
	@BUILD=$(BUILD) tests/lint/scripts.sh

lint-record: export override LINT_FILES :=
lint-record: lint lint-c lint-scripts ## Analyse all files, and list them in tests/lint/analysed.list as no longer new
	@bash -c '. tests/lint/common.sh && record_analysed'

lint-clang: ## Check that clang accepts all C files, also with the additions of glibc 2.43
	@CONVERSION="$(CONVERSION_clang)" $(ANALYSE) --clang $(WARN_clang)

tests: $(TEST_BIN) $(BORDERS) ## Build the test binaries
tests-quick: $(QUICK_BIN) $(BORDERS) ## The same without the long ones
helpers: $(HELPER_BIN) ## Build the programs that system tests and benchmarks use

# The same sources in build directories of their own.
# -g1 gives stack traces their lines; a debugger wants ASAN_OPT="-O1 -g".
ASAN_OPT ?= -O1 -g1
ASAN_BUILD = --no-print-directory BUILD=$(BUILD)-asan OPT="$(ASAN_OPT)" \
	SAN="-fsanitize=address,undefined -fno-sanitize-recover=undefined"
.PHONY: asan asan-build ubsan tsan tsan-build tsan-units coverage
asan: ## The unit tests with AddressSanitizer and UndefinedBehaviorSanitizer
	@$(MAKE) $(ASAN_BUILD) test-unit

asan-build: ## Build them, in build-asan/
	@$(MAKE) $(ASAN_BUILD) tests

ubsan: ## The unit tests with UndefinedBehaviorSanitizer
	@$(MAKE) --no-print-directory BUILD=$(BUILD)-ubsan OPT="-O1 -g" \
		SAN="-fsanitize=undefined -fno-sanitize-recover=undefined" test-unit

TSAN_BUILD = --no-print-directory BUILD=$(BUILD)-tsan OPT="-Og -g1 -w" SAN=-fsanitize=thread
# The runtime may not start on kernels that randomise addresses with more than 28 bits.
TSAN_RUN := setarch -R
THREADED := base_fiber base_logger cell_store net_loop wal_append wal_dir wal_fail kv_engine_blobs kv_engine_held \
	kv_engine_figures kv_warm kv_node_cold net_offload net_work_queue
THREADED_BIN := $(foreach t,$(THREADED),$(BUILD)-tsan/$(basename $(or $(filter %/$(t)_test.c,$(TEST_SRC)),$(t))))
tsan: ## The unit tests with ThreadSanitizer
	@$(TSAN_RUN) $(MAKE) $(TSAN_BUILD) test-unit

tsan-build: ## Build paxfs and the unit tests of threaded code with it, in build-tsan/
	@$(MAKE) $(TSAN_BUILD) $(BUILD)-tsan/paxfs $(THREADED_BIN)

tsan-units: tsan-build ## Run those tests
	@SAMPLE=1 JOBS=$(JOBS) $(TSAN_RUN) tests/run_units.sh $(BUILD)-tsan $(THREADED_BIN)

coverage: ## Line coverage of the unit tests, per folder
	@$(MAKE) --no-print-directory BUILD=$(BUILD)-coverage OPT="-O0 -g" SAN="--coverage" test-unit
	@tests/coverage.sh $(BUILD)-coverage

.PHONY: format
FILES ?= $(shell git diff --name-only HEAD -- '*.c' '*.h')
format: ## clang-format on FILES="..." (default: the C files changed since the last commit)
	$(if $(FILES),clang-format-22 -i $(FILES),@echo "no changed C files")

# ---- running and installing ----

.PHONY: deps up down bench install uninstall deb
deps: ## Install missing Debian packages (asks sudo when not root)
	@./deps.sh

# It calls make again: libraries that were just installed are looked up when a Makefile is read.
up: ## Start NODES=3 nodes, GROUPS=16 groups in DATA=dir, mounted at MNT=dir with MOUNT_OPTIONS=a,b (sudo make up)
	@./deps.sh build
	@$(GIVE_BACK) $(MAKE) --no-print-directory -j$(JOBS) BUILD=$(BUILD) all
	@$(BUILD)/paxfs local up --data $(DATA) --mount $(MNT) --try-mount $(if $(NODES),--nodes $(NODES)) \
		$(if $(GROUPS),--groups $(GROUPS)) $(if $(MOUNT_OPTIONS),--mount-options '$(MOUNT_OPTIONS)')

down: ## Unmount and stop what `make up` started; the data stays
	@$(BUILD)/paxfs local down --data $(DATA)

bench: all helpers ## Run the benchmarks (see bench/README.md)
	@BUILD=$(BUILD) bench/run.sh

# With any other PREFIX, nothing is written outside it.
SYSTEM_WIDE := $(filter /usr /usr/local,$(PREFIX))
ETC := $(if $(SYSTEM_WIDE),/etc,$(PREFIX)/etc)
# mount(8) looks for helpers in /sbin only, so a mount of type paxfs needs the link there.
SBIN := $(if $(SYSTEM_WIDE),/sbin,$(PREFIX)/sbin)
BASH_COMPLETIONS := $(PREFIX)/share/bash-completion/completions
UNITS := $(PREFIX)/lib/systemd/system
GENERATOR := $(UNITS)-generators/paxfs-generator
NEEDRESTART := $(ETC)/needrestart/conf.d/paxfs.conf
SYSUSERS := $(PREFIX)/lib/sysusers.d/paxfs.conf
MAN := $(PREFIX)/share/man
MONITORING := $(PREFIX)/share/paxfs
DOC := $(PREFIX)/share/doc/paxfs
MANUAL := $(patsubst docs/%,%,$(filter-out docs/internals/% docs/site/%,$(wildcard docs/*.md docs/*/*)))
MAN_PAGES := $(notdir $(wildcard man/*.[1-8]))
SYSTEMD := $(wildcard packaging/init/*.service packaging/init/*.target packaging/init/*.timer)
LOGROTATE := $(wildcard packaging/init/paxfs.logrotate)
LIBDIR ?= $(PREFIX)/lib
RPATH := -Wl,-rpath,$${libdir}
PYTHON_FILE := $(PREFIX)/lib/python3/dist-packages/paxfs.py
NODE_FILE := $(PREFIX)/share/nodejs/paxfs.mjs
EXAMPLES := $(PREFIX)/share/doc/libpaxfs-dev/examples
FUNCTION_PAGES = $(shell sed -n 's/^\t\(paxfs_.*\);/\1.3/p' libpaxfs/libpaxfs.map)
LDCONFIG = $(if $(DESTDIR),,$(if $(SYSTEM_WIDE),/sbin/ldconfig))

install: all ## Install under PREFIX=/usr/local (DESTDIR=dir to stage; LIBDIR=dir)
	install -D -m 755 $(BUILD)/paxfs $(DESTDIR)$(PREFIX)/bin/paxfs
	install -d $(DESTDIR)$(SBIN)
	ln -sf $(PREFIX)/bin/paxfs $(DESTDIR)$(SBIN)/mount.paxfs
	ln -sf $(PREFIX)/bin/paxfs $(DESTDIR)$(SBIN)/mount.fuse.paxfs # mount -o remount looks for this
	ln -sf $(PREFIX)/bin/paxfs $(DESTDIR)$(SBIN)/umount.fuse.paxfs
	for page in $(MAN_PAGES); do sed 's/^\.Os$$/.Os paxfs $(VERSION)/; s|/usr/share/doc/|$(PREFIX)/share/doc/|' \
		"man/$$page" | install -D -m 644 /dev/stdin "$(DESTDIR)$(MAN)/man$${page##*.}/$$page" || exit; done
	echo '.so man8/mount.paxfs.8' | install -m 644 /dev/stdin $(DESTDIR)$(MAN)/man8/mount.fuse.paxfs.8
	echo '.so man8/mount.paxfs.8' | install -m 644 /dev/stdin $(DESTDIR)$(MAN)/man8/umount.fuse.paxfs.8
	$(if $(wildcard tools/completion.bash),install -D -m 644 tools/completion.bash \
		$(DESTDIR)$(BASH_COMPLETIONS)/paxfs)
	$(if $(SYSTEMD),install -D -m 644 -t $(DESTDIR)$(UNITS) $(SYSTEMD))
	install -D -m 755 packaging/init/paxfs-generator $(DESTDIR)$(GENERATOR)
	install -D -m 644 packaging/init/paxfs.needrestart $(DESTDIR)$(NEEDRESTART)
	$(if $(LOGROTATE),install -D -m 644 $(LOGROTATE) $(DESTDIR)$(ETC)/logrotate.d/paxfs)
	rm -f $(DESTDIR)$(DOC)/*.md $(DESTDIR)$(DOC)/console.png # older versions had no folders
	cd docs && for page in $(MANUAL); do install -D -m 644 $$page $(abspath $(DESTDIR)$(DOC))/$$page || exit; done
	install -D -m 644 -t $(DESTDIR)$(MONITORING) packaging/monitoring/*.json
	sed 's|See docs/|See $(DOC)/|' packaging/monitoring/alerts.yml | \
		install -m 644 /dev/stdin $(DESTDIR)$(MONITORING)/alerts.yml
	install -D -m 644 -t $(DESTDIR)$(LIBDIR) $(BUILD)/$(SONAME)
	ln -sf $(SONAME) $(DESTDIR)$(LIBDIR)/libpaxfs.so
	install -D -m 644 -t $(DESTDIR)$(PREFIX)/include libpaxfs/paxfs.h
	sed -e 's|@PREFIX@|$(abspath $(PREFIX))|; s|@LIBDIR@|$(abspath $(LIBDIR))|; s|@VERSION@|$(VERSION)|' \
		-e 's| @RPATH@|$(if $(SYSTEM_WIDE),, $(RPATH))|' libpaxfs/paxfs.pc.in | \
		install -D -m 644 /dev/stdin $(DESTDIR)$(LIBDIR)/pkgconfig/paxfs.pc
	for page in $(FUNCTION_PAGES); do echo '.so man3/libpaxfs.3' | \
		install -m 644 /dev/stdin $(DESTDIR)$(MAN)/man3/$$page || exit; done
	install -D -m 644 libpaxfs/bank_main.c $(DESTDIR)$(EXAMPLES)/bank.c
	install -D -m 644 libpaxfs/paxfs.py $(DESTDIR)$(PYTHON_FILE)
	install -D -m 644 libpaxfs/paxfs.mjs $(DESTDIR)$(NODE_FILE)
	$(LDCONFIG)
	install -D -m 644 packaging/init/paxfs.sysusers $(DESTDIR)$(SYSUSERS)
	if [ "$(DESTDIR)$(SBIN)" = /sbin ] && command -v systemd-sysusers; then systemd-sysusers $(SYSUSERS); fi

uninstall: ## Remove what install and install-csi put there
	rm -f $(DESTDIR)$(PREFIX)/bin/paxfs-csi $(DESTDIR)$(MAN)/man8/paxfs-csi.8
	rm -f $(DESTDIR)$(PREFIX)/bin/paxfs $(DESTDIR)$(SBIN)/mount.paxfs \
		$(DESTDIR)$(SBIN)/mount.fuse.paxfs $(DESTDIR)$(SBIN)/umount.fuse.paxfs
	rm -f $(addprefix $(DESTDIR)$(MAN)/man?/,$(MAN_PAGES) $(FUNCTION_PAGES) mount.fuse.paxfs.8 umount.fuse.paxfs.8)
	rm -f $(addprefix $(DESTDIR)$(LIBDIR)/,$(SONAME) libpaxfs.so pkgconfig/paxfs.pc) \
		$(DESTDIR)$(PREFIX)/include/paxfs.h $(DESTDIR)$(EXAMPLES)/bank.c
	rm -f $(DESTDIR)$(PYTHON_FILE) $(DESTDIR)$(dir $(PYTHON_FILE))__pycache__/paxfs.*.pyc $(DESTDIR)$(NODE_FILE)
	$(LDCONFIG)
	rm -f $(DESTDIR)$(BASH_COMPLETIONS)/paxfs $(DESTDIR)$(SYSUSERS) $(DESTDIR)$(GENERATOR) $(DESTDIR)$(NEEDRESTART)
	rm -f $(addprefix $(DESTDIR)$(UNITS)/,$(notdir $(SYSTEMD))) $(DESTDIR)$(ETC)/logrotate.d/paxfs
	rm -f $(addprefix $(DESTDIR)$(DOC)/,$(MANUAL)) \
		$(addprefix $(DESTDIR)$(MONITORING)/,alerts.yml $(notdir $(wildcard packaging/monitoring/*.json)))
	rmdir $(addprefix $(DESTDIR),$(DOC)/*/ $(DOC) $(MONITORING) $(EXAMPLES) $(dir $(EXAMPLES))) 2>/dev/null || true

DEB_DIR ?= .
deb: all ## Build the Debian packages paxfs, libpaxfs1 and libpaxfs-dev in DEB_DIR=.
	@packaging/deb.sh $(VERSION) $(DEB_DIR) $(MAKE) --no-print-directory BUILD=$(BUILD) PREFIX=/usr install

.PHONY: docs
docs: ## Build the manual as a searchable site in build/site; fails on a broken link
	@command -v mkdocs >/dev/null || { echo "mkdocs is missing: run sudo make deps" >&2; exit 1; }
	@tests/lint/links.sh
	@PYTHONDONTWRITEBYTECODE=1 mkdocs build --strict -f docs/site/mkdocs.yml -d $(abspath $(BUILD))/site
	@echo "To read and search it: python3 -m http.server -b 127.0.0.1 -d $(BUILD)/site"

.PHONY: clean help
clean: ## Remove the build directories, if they are build* in this tree
	$(if $(filter-out build% ./build% $(CURDIR)/build%,$(BUILD)),$(error $(BUILD) may hold other files: remove it yourself))
	rm -rf $(BUILD) $(BUILD)-asan $(BUILD)-ubsan $(BUILD)-tsan $(BUILD)-coverage $(BUILD)-arm64

help: ## This text
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { folder = FILENAME; sub(/[^\/]*$$/, "", folder); \
		if (folder != last) printf "\n%s\n", last = folder; \
		printf "  %-19s %s\n", $$1, $$2 }' $(filter-out %.d,$(MAKEFILE_LIST))

.SECONDARY:
-include $(shell find $(BUILD) -type f -name '*.d' 2>/dev/null)
