.PHONY: mutants mutants-quick
MUTANTS ?=
mutants: all helpers releases $(BUILD)/paxfs-sim ## Seeded bugs: each must be caught by the simulator (MUTANTS="name..." for some)
	@BUILD=$(BUILD) tests/mutants/run.sh $(MUTANTS)

mutants-quick: $(BUILD)/paxfs-sim ## A few mutants that the first seeds catch; all patches must apply
	@BUILD=$(BUILD) SIM_JOBS=$(JOBS) tests/mutants/run.sh --quick
