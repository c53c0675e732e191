.PHONY: test-kubernetes
test-kubernetes: ## Run docs/kubernetes.md and more on a real cluster of two nodes (as root; needs 3 GB of disk)
	@./deps.sh
	@$(MAKE) --no-print-directory BUILD=$(BUILD) image
	@$(GIVE_BACK) BUILD=$(BUILD) tests/kubernetes/run.sh
