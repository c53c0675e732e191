# This test plays the kernel's clock, /proc and the file system.
$(BUILD)/tests/unit/mount/mount_names_test: LDFLAGS += $(foreach w,clock_gettime clock_getres access loop_env loop_fibers \
	fuse_req_userdata fs_lookup fs_attr_is_stable mount__caller_pid mount__thread_has_run mount__attrs_expire,-Wl,--wrap=$(w))
