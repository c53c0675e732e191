# A test replaces each function that it defines with WRAP (tests/lib/wrap.h).
WRAPPED = sed -n 's/^WRAP([^,]*, \([a-z0-9_]*\),.*/-Wl,--wrap=\1/p'
$(BUILD)/tests/unit/%_test: private LDFLAGS += $(shell $(WRAPPED) $(@:$(BUILD)/%=%.c))
