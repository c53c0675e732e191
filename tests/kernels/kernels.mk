# Mounts on Debian's own kernels, in QEMU (README.md).
KERNELS ?= 6.1 6.12
.PHONY: kernels test-kernels test-kernels-quick
kernels: $(KERNELS:%=$(BUILD)/kernels/%/vmlinuz) ## Download and unpack the kernels; it installs none

$(BUILD)/kernels/%/vmlinuz: tests/kernels/fetch.sh
	@echo "  FETCH $@"
	$(Q)tests/kernels/fetch.sh $* $(@D)

test-kernels: all helpers releases kernels ## All tests of the mount on Linux 6.1 and 6.12, for many hours
	@BUILD=$(BUILD) KERNELS="$(KERNELS)" tests/kernels/run.sh

test-kernels-quick: all helpers kernels ## Those of tests/kernels/quick.list, in under 20 minutes
	@BUILD=$(BUILD) KERNELS="$(KERNELS)" tests/kernels/run.sh --quick
