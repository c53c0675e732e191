# Mounts on Debian's own kernels, in QEMU (README.md).
KERNELS ?= 6.1 6.12
.PHONY: kernels test-kernels test-kernels-quick test-kernels-runner
kernels: $(KERNELS:%=$(BUILD)/kernels/%/vmlinuz) ## Download and unpack the kernels; it installs none

$(BUILD)/kernels/%/vmlinuz: tests/kernels/fetch.sh
	@echo "  FETCH $@"
	$(Q)tests/kernels/fetch.sh $* $(@D)

test-kernels: all helpers releases kernels test-kernels-runner ## The tests of the mount on Linux 6.1 and 6.12, for hours; it resumes
	@BUILD=$(BUILD) KERNELS="$(KERNELS)" tests/kernels/run.sh

test-kernels-quick: all helpers kernels test-kernels-runner ## Those of tests/kernels/quick.list, in under 20 minutes
	@BUILD=$(BUILD) KERNELS="$(KERNELS)" tests/kernels/run.sh --quick

test-kernels-runner: ## Check the lists, and test the runner and its stamps with a mock guest
	@tests/kernels/selftest.sh
