/* Commits of any size (txn_executor.commit). */
#include "base/err.h"
#include "kv/client/client_internal.h"

int kv__commit(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	const struct txn_mini *m = l->m;
	int err = ERR_TOO_BIG;

	if (m->err || m->cond_count + m->mut_count == 0)
		return m->err;
	if (m->cond_count <= TXN_CONDS_MAX && m->mut_count <= TXN_MUTS_MAX)
		err = kv__exec(x, m, r);
	return err == ERR_TOO_BIG ? ERR_LEVEL : err;
}
