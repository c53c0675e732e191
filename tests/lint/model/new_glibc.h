/* Shows an older C library what glibc 2.43 adds for C23: stdlib.h declares call_once(), and a search
 * in constant data returns a pointer to const. */
#pragma GCC system_header
#include <stdlib.h>
#include <string.h>

#if !__GLIBC_PREREQ(2, 43)
typedef int once_flag;
void call_once(once_flag *flag, void (*fn)(void));

#define KEEP_CONST(type, p, call) \
	_Generic(1 ? (p) : (void *)1, const void *: (const type *)(call), default: (call))
#define bsearch(key, p, ...) KEEP_CONST(void, p, bsearch(key, p, __VA_ARGS__))
#define memchr(p, ...)	     KEEP_CONST(void, p, memchr(p, __VA_ARGS__))
#define strchr(p, c)	     KEEP_CONST(char, p, strchr(p, c))
#define strrchr(p, c)	     KEEP_CONST(char, p, strrchr(p, c))
#define strpbrk(p, s)	     KEEP_CONST(char, p, strpbrk(p, s))
#define strstr(p, s)	     KEEP_CONST(char, p, strstr(p, s))
#endif
