.PHONY: check-folder
check-folder: ## After an edit: build and run the tests nearest to the folder F=wal, in under a minute
	@$(GIVE_BACK) BUILD=$(BUILD) JOBS=$(JOBS) MAKE="$(MAKE)" tests/scratch_disk.sh tests/check_folder.sh "$(F)"
