# The static program and its archive (README.md). The program has the objects of the ordinary build.
STATIC := $(BUILD)/dist/paxfs
# libgcc and libstdc++ come from Debian's packages too, whose sources the archive can name. But CC must link:
# Debian 12's ld turns a `push` of newer assemblers into a `call`.
DEBIAN_GCC_DIR = $$(dirname $$(/usr/bin/gcc -print-libgcc-file-name))
STATIC_WRAPPED := __libc_dlopen_mode dlopen dlsym dlclose dladdr newlocale nl_langinfo wcwidth \
	getaddrinfo getpwnam getpwuid getgrnam getgrgid
STATIC_LIBS := $(filter-out -luv,$(LIBS)) $(LIBS_LOADED) -luv_a -lmicrohttpd -larchive -lutf8proc -lgflags -lsnappy \
	-lz -lbz2 -llz4 -lzstd -llzma -lmd -lstdc++
# paxfs never asks libmicrohttpd for TLS, and Debian lacks a static p11-kit, which GnuTLS needs.
WITHOUT_GNUTLS = $$(nm --quiet -u $$($(CC) -print-file-name=libmicrohttpd.a) | awk '$$2 ~ /^gnutls_/ { \
	print "-Wl,--defsym=" $$2 "=" ($$2 ~ /_global_/ ? "static_skip_gnutls" : "abort") }' | sort -u)

# The linker would warn of each function that may load a module. static_loader.c keeps them from that.
$(STATIC): $(BUILD)/tools/paxfs_main.o $(patsubst %.c,$(BUILD)/%.o,$(wildcard packaging/dist/*.c)) \
		$(call libs_of,tools) packaging/dist/dist.mk
	@./deps.sh dist --check
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	$(Q)$(CC) $(filter-out -pie,$(LDFLAGS)) -static-pie -o $@ -Wl,--no-warnings,-Map=$@.map \
		$(STATIC_WRAPPED:%=-Wl,--wrap=%) -Wl,--defsym=__wrap_wcwidth=utf8proc_charwidth $(WITHOUT_GNUTLS) \
		-L$(DEBIAN_GCC_DIR) $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) $(STATIC_LIBS) -Wl,--end-group

DIST_DIR ?= .
.PHONY: dist
dist: all $(STATIC) ## Build the archive for any distribution in DIST_DIR=. (after ./deps.sh dist)
	@packaging/dist/dist.sh $(VERSION) $(DIST_DIR) $(STATIC) \
		$(MAKE) --no-print-directory BUILD=$(BUILD) PREFIX=/usr/local LIBDIR=/usr/local/lib install
