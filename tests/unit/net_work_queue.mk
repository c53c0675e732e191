# The test counts the wake-ups of the loop, and sees when the loop waits.
$(BUILD)/tests/unit/net/net_work_queue_test: LDFLAGS += -Wl,--wrap=loop_async_send,--wrap=pthread_cond_wait
