# The Kubernetes driver. Only these rules need its libraries: ./deps.sh csi
CSI_GENERATED := $(BUILD)/csi/csi.pb-c
OBJ_csi := $(patsubst %.c,$(BUILD)/%.o,$(wildcard csi/*.c csi/*/*.c))

.PHONY: csi install-csi
csi: $(BUILD)/paxfs $(BUILD)/paxfs-csi ## Build the Kubernetes driver (after ./deps.sh csi)
helpers: $(BUILD)/paxfs-csi

DEPS_csi := mount base
$(BUILD)/libcsi.a: $(filter-out %_main.o,$(OBJ_csi)) $(CSI_GENERATED).o
	@echo "  AR    $@"
	$(Q)rm -f $@ && ar rcs $@ $^

$(BUILD)/paxfs-csi: $(BUILD)/csi/paxfs_csi_main.o $(call libs_of,csi)
	$(call LINK,-lnghttp2 -lprotobuf-c -lcurl)

$(BUILD)/csi/%.pb-c.c $(BUILD)/csi/%.pb-c.h: csi/node/%.proto
	@command -v protoc-c >/dev/null || { echo "protoc-c is missing: run ./deps.sh csi" >&2; exit 1; }
	@mkdir -p $(@D)
	$(Q)protoc-c --proto_path=$(<D) --c_out=$(@D) $<

$(CSI_GENERATED).o: $(CSI_GENERATED).c
	@echo "  CC    $<"
	$(Q)$(CC) $(CFLAGS) -w -c -o $@ $<

$(OBJ_csi): CPPFLAGS += -isystem $(BUILD)/csi
$(OBJ_csi) lint-c lint-clang: $(CSI_GENERATED).h

install-csi: csi ## Install it under PREFIX=/usr/local (DESTDIR=dir to stage)
	install -D -m 755 $(BUILD)/paxfs-csi $(DESTDIR)$(PREFIX)/bin/paxfs-csi
	sed 's/^\.Os$$/.Os paxfs $(VERSION)/; s|/usr/share/doc/|$(PREFIX)/share/doc/|' csi/paxfs-csi.8 | \
		install -D -m 644 /dev/stdin $(DESTDIR)$(MAN)/man8/paxfs-csi.8
