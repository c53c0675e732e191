#include "tools/cli/snapshot_use.h"

#include "base/err.h"

int snapshot_failure(struct cli_session *s, int err, const struct msg *m)
{
	int code = cli_failure(s, err, m);

	if (code == CLI_UNREACHABLE)
		(void)cli_store_trouble(s);
	return code;
}
