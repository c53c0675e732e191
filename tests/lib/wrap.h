/* Replaces a function for callers in other files. tests/unit/wrap.mk names it to the linker. */
#ifndef PAXFS_TESTS_LIB_WRAP_H
#define PAXFS_TESTS_LIB_WRAP_H

#define WRAP(type, name, ...)                                                                      \
	typeof(name) __wrap_##name;                                                                \
	type __wrap_##name(__VA_ARGS__)
#define UNUSED __attribute__((unused))

#endif
