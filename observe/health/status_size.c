#include "observe/health/status_size.h"

#include <stdio.h>

void status_size(char out[16], uint64_t bytes)
{
	static const char units[] = "BKMGTP";
	double v = (double)bytes;
	unsigned u = 0;

	while (v >= 1000 && units[u + 1]) { /* 1000: so that it has three digits */
		v /= 1024;
		u++;
	}
	snprintf(out, 16, u ? "%.1f%c" : "%.0f%c", v, units[u]);
}
