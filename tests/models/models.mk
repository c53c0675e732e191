# The checked models of the protocols (tests/models/README.md).
.PHONY: models models-long
models: ## Check the models of the protocols with spin (about a minute)
	@BUILD=$(BUILD) tests/models/run.sh short

models-long: ## The same with larger bounds (many minutes, 8 GB)
	@BUILD=$(BUILD) MODELS_MEM_MB=8000 tests/models/run.sh long
