.PHONY: test-kubernetes
test-kubernetes: ## Run docs/connect/kubernetes.md and more on a real cluster (as root; needs 6 GB of disk)
	@./deps.sh
	@$(MAKE) --no-print-directory BUILD=$(BUILD) image
	@$(GIVE_BACK) BUILD=$(BUILD) tests/kubernetes/run.sh
