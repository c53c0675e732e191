/* Diffs and restores. A second store with a copy of the first one's records is the snapshot. */
#include <stdio.h>

#include "base/bytes.h"
#include "fs/rights/acl.h"
#include "fs/tree/fs_tree.h"
#include "fs/tree/fs_tree_compare.h"
#include "tests/lib/sample.h"
#include "tests/lib/tree_case.h"
#include "tests/lib/view_case.h"

#define ROOT FS_ROOT_INO

struct story {
	struct fsx_mount *m;
	struct fsx_mount frozen; /* borrows the clock and the fibers of `m` */
	struct fsx records;	 /* only its tree is its own */
	fs_ino top;
	struct msg changes;
};

static int frozen_exec(struct txn_executor *x, const struct txn_mini *mini, struct txn_result *r)
{
	struct story *s = container_of(x, struct story, frozen.executor);
	struct fsx *live = s->m->x;
	int err = live->delay_ns ? fiber_sleep(fsx_random(live) % live->delay_ns) : 0;

	txn_result_prepare(r, mini);
	return err ? err : fsx_run_mini(&s->records, mini, r);
}

static void freeze(struct story *s)
{
	struct fs_backend b = s->m->b;
	struct fsx_rec *r;

	s->records = *s->m->x;
	RB_INIT(&s->records.tree);
	RB_FOREACH(r, fsx_tree, &s->m->x->tree)
		fsx_put(&s->records, buf_slice(&r->key), buf_slice(&r->value));
	s->frozen.executor.exec = frozen_exec;
	b.executor = &s->frozen.executor;
	b.on_session = NULL;
	CHECK_OK(fs_open(&b, &(struct fs_options){.observer = true}, &s->frozen.fs, NULL));
}

static void begin(struct story *s, struct fsx_mount *m)
{
	*s = (struct story){.m = m, .top = tc_plant(m, "t", 3)};
	freeze(s);
}

static void end(struct story *s)
{
	struct fsx_rec *r;

	fs_close(s->frozen.fs);
	while ((r = RB_MIN(fsx_tree, &s->records.tree)) != NULL)
		fsx_delete(&s->records, buf_slice(&r->key));
}

static void note(void *ctx, const struct fs_view_change *c)
{
	msg_add(ctx, "%c %s%s%s%s;", c->kind, c->from ? c->from : "", c->from ? " " : "", c->path,
		c->dir ? "/" : "");
}

static struct fs_tree_pair pair_of(struct story *s, struct fs *new, const char *path)
{
	s->changes.text[0] = '\0';
	return (struct fs_tree_pair){.old = s->frozen.fs,
				     .root = FS_ROOT_INO,
				     .new = new,
				     .new_is_live = new == s->m->fs,
				     .path = path,
				     .change = note,
				     .ctx = &s->changes};
}

static const char *diff(struct story *s)
{
	struct fs_tree_pair p = pair_of(s, s->m->fs, "");

	CHECK_OK(fs_tree_diff(&p, NULL));
	return s->changes.text;
}

static int restore_in(struct story *s, struct view_case *c, const char *path, const char *to)
{
	struct fs_tree_pair p;

	vc_begin_with(c, s->m, &(struct fs_view_options){.bytes_max = 256u << 20, .locks_max = 1});
	p = pair_of(s, c->in.fs, path);
	return fs_tree_restore(&p, &(struct fs_tree_restore){.to = to}, NULL);
}

static int restore(struct story *s, const char *path, const char *to)
{
	struct view_case c;
	int err = restore_in(s, &c, path, to);

	if (!err)
		return vc_commit(&c);
	fs_view_free(c.view);
	return err;
}

static fs_ino at(struct story *s, const char *path)
{
	struct fs_attr a = {.ino = 0};

	(void)fs_path_lookup(s->m->fs, slice_str(path), false, &a);
	return a.ino;
}

/* Against a plain copy of the snapshot's tree, with checks that share no code with the restore. */
static void expect_restored(struct story *s, const char *path)
{
	struct fs_tree_walk *w = fs_tree_walk_new(s->frozen.fs, s->top, NULL, NULL);
	struct fs_tree_maker *k = fs_tree_maker_new(s->m->fs, ROOT, slice_str("reference"));

	CHECK_OK(tc_copy(w, k));
	fs_tree_walk_free(w);
	fs_tree_maker_free(k);
	tc_expect_same(s->m, at(s, "reference"), at(s, path));
}

static void set(struct story *s, const char *path, unsigned what, struct fs_attr a)
{
	CHECK_OK(fs_setattr(s->m->fs, at(s, path), what, &a, NULL));
}

static void overwrite_keeping_time(struct story *s, const char *path, uint64_t offset, const char *text)
{
	struct fs_attr before = fsc_attr(s->m, at(s, path));
	struct fs_file *f = fsc_open(s->m, before.ino, FS_O_WRITE);

	fsc_write(f, offset, slice_str(text));
	fs_file_close(f);
	set(s, path, FS_SET_MTIME, before);
}

FSC_CASE(a_diff_trusts_no_times)
{
	struct story s;

	begin(&s, m);
	set(&s, "t/big", FS_SET_ATIME, (struct fs_attr){.atime_ns = 5});
	overwrite_keeping_time(&s, "t/acl.txt", 0, "sorts");
	CHECK_STR_EQ(diff(&s), "");
	overwrite_keeping_time(&s, "t/plain", 0, "TEXT");
	overwrite_keeping_time(&s, "t/sparse", 9ull * STRIPE_SIZE, "x");
	set(&s, "t/dev", FS_SET_UID, (struct fs_attr){.uid = 1});
	CHECK_OK(fs_setxattr(m->fs, at(&s, "t/tool"), slice_str("user.empty"), slice_str("1"), 0));
	CHECK_STR_EQ(diff(&s), "M t/acl/second;M t/dev;M t/many/third;M t/plain;M t/sparse;M t/tool;");
	end(&s);
}

FSC_CASE(a_renamed_directory_is_one_change)
{
	struct story s;

	begin(&s, m);
	overwrite_keeping_time(&s, "t/many/f1", 0, "x");
	CHECK_OK(fsc_unlink(m, at(&s, "t/many"), "f2"));
	CHECK_OK(fsc_rename(m, s.top, "many", fsc_mkdir(m, ROOT, "new"), "few", 0));
	CHECK_OK(fsc_rename(m, s.top, "plain", s.top, "simple", 0));
	fsc_mkdir(m, s.top, "plain");
	CHECK_STR_EQ(diff(&s), "A new/;R t/many new/few/;M new/few/f1;D t/many/f2;A t/plain/;"
			       "R t/plain t/simple;");
	end(&s);
}

static struct story *racing;

static void delete_during_diff(struct fsx *x, const struct txn_mini *mini)
{
	struct fs_key k;

	fs__key_inode(&k, at(racing, "t/up"));
	if (mini->read_count == 1 && slice_eq(mini->reads[0].key, fs__key_slice(&k))) {
		x->before = NULL;
		fsx_delete(x, fs__key_slice(&k));
	}
}

FSC_CASE(a_file_may_vanish_during_a_diff)
{
	struct story s;
	struct fs_key k;

	begin(&s, m);
	racing = &s;
	fs__key_inode(&k, at(&s, "t/up"));
	m->x->before = delete_during_diff;
	CHECK_TRUE(strstr(diff(&s), " t/up;") != NULL);
	fsx_put(m->x, fs__key_slice(&k), buf_slice(&fsx_find(&s.records, fs__key_slice(&k))->value));
	end(&s);
}

static void make_a_mess(struct story *s)
{
	struct fsx_mount *m = s->m;

	overwrite_keeping_time(s, "t/plain", 0, "TEXT");
	set(s, "t/big", FS_SET_MODE | FS_SET_UID, (struct fs_attr){.mode = 0777});
	CHECK_OK(fs_setxattr(m->fs, at(s, "t/big"), slice_str("user.new"), slice_str("1"), 0));
	tc_set_acl(m, s->top, FS_X_ACL_DEFAULT, 9);
	CHECK_OK(fs_removexattr(m->fs, at(s, "t/acl"), slice_str(FS_X_ACL_DEFAULT)));
	CHECK_OK(fsc_rename(m, s->top, "many", s->top, "empty", FS_RENAME_EXCHANGE));
	CHECK_OK(fsc_unlink(m, s->top, "sparse"));
	CHECK_OK(fsc_unlink(m, s->top, "up"));
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, s->top, slice_str("up"), slice_str("../.x"), NULL));
	fsc_file(m, fsc_mkdir(m, at(s, "t/acl/heir"), "newer"), "file", "newer");
}

FSC_CASE(a_restore_is_exact_and_keeps_what_is_equal)
{
	fs_ino big, text, sparse;
	struct story s;

	begin(&s, m);
	big = at(&s, "t/big");
	text = at(&s, "t/acl.txt");
	sparse = at(&s, "t/sparse");
	make_a_mess(&s);
	m->x->delay_ns = NS_PER_MS;
	CHECK_OK(restore(&s, "", NULL));
	m->x->delay_ns = 0;
	CHECK_TRUE(at(&s, "t/big") != big && at(&s, "t/acl.txt") == text);
	CHECK_TRUE(at(&s, "t/sparse") != sparse);
	CHECK_STR_EQ(diff(&s), "");
	CHECK_OK(restore(&s, "t", NULL));
	CHECK_STR_EQ(s.changes.text, "");
	expect_restored(&s, "t");
	end(&s);
}

FSC_CASE(hard_links_come_back_and_part_again)
{
	struct fs_attr empty;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, at(&s, "t/acl"), "second")); /* the first name */
	CHECK_OK(fsc_link(m, at(&s, "t/plain"), ROOT, "outside"));
	set(&s, "t/plain", FS_SET_MODE, (struct fs_attr){.mode = 0600});
	empty = fsc_attr(m, at(&s, "t/empty"));
	CHECK_OK(fsc_unlink(m, s.top, "empty"));
	CHECK_OK(fsc_link(m, at(&s, "t/hole"), s.top, "empty"));
	CHECK_OK(restore(&s, "t", NULL));
	expect_restored(&s, "t");
	CHECK_TRUE(at(&s, "t/tool") == at(&s, "t/acl/second") && at(&s, "t/empty") != empty.ino);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "outside")).mode, S_IFREG | 0600);
	end(&s);
}

FSC_CASE(parents_come_back_but_symlinks_are_not_followed)
{
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_rename(m, ROOT, "t", ROOT, "moved", 0));
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, ROOT, slice_str("t"), slice_str("moved"), NULL));
	CHECK_ERR(restore(&s, "t/acl/heir", NULL), ERR_NOT_DIR);
	CHECK_OK(fsc_unlink(m, ROOT, "t"));
	CHECK_OK(restore(&s, "t/acl/heir", NULL));
	CHECK_INT_EQ(fsc_entries(m, at(&s, "t/acl")), 1);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "t/acl")).mode, fsc_attr(m, at(&s, "moved/acl")).mode);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "t")).uid, fsc_cred.uid);
	tc_expect_same(m, at(&s, "t/acl/heir"), at(&s, "moved/acl/heir"));
	CHECK_ERR(restore(&s, "moved", NULL), ERR_NOT_FOUND);
	CHECK_ERR(restore(&s, "t", "moved"), ERR_EXISTS);
	CHECK_ERR(restore(&s, "t", ""), ERR_EXISTS);
	CHECK_OK(restore(&s, "t", "a/b/c"));
	expect_restored(&s, "a/b/c");
	end(&s);
}

FSC_CASE(a_change_to_a_file_that_stays_is_a_conflict)
{
	struct view_case c;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	CHECK_OK(restore_in(&s, &c, "t", NULL));
	CHECK_U64_EQ(at(&s, "t/plain"), 0);
	overwrite_keeping_time(&s, "t/many/f1", 0, "x");
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
	CHECK_U64_EQ(at(&s, "t/plain"), 0);
	end(&s);
}

FSC_CASE(a_check_of_many_requests_skips_none)
{
	struct story s = {.m = m, .top = tc_plant(m, "t", 3000)};
	struct view_case c;
	char path[32];

	freeze(&s);
	for (unsigned i = 1; i < 3000; i += 160) { /* a request checks 170 files */
		CHECK_OK(restore_in(&s, &c, "t", NULL));
		snprintf(path, sizeof(path), "t/many/f%u", i);
		overwrite_keeping_time(&s, path, 0, "x");
		CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
		CHECK_CONTAINS(c.text, path);
	}
	end(&s);
}

FSC_CASE(a_name_that_came_and_went_is_a_conflict)
{
	struct view_case c;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	CHECK_OK(restore_in(&s, &c, "t", NULL));
	fsc_file(m, at(&s, "t/many"), "brief", "");
	CHECK_OK(fsc_unlink(m, at(&s, "t/many"), "brief"));
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
	CHECK_STR_EQ(c.text, "t/many;");
	end(&s);
}

static uint32_t locked;

static int count_locks(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	(void)x, (void)r;
	CHECK_INT_EQ(l->hot, l->m->mut_count); /* the directory, too, is locked before the check */
	locked = l->m->cond_count + l->m->mut_count;
	return ERR_CANCELED;
}

static uint32_t locks_of_one_change(struct fsx_mount *m, const char *top, unsigned files)
{
	struct story s = {.m = m, .top = tc_plant(m, top, files)};

	freeze(&s);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	m->executor.commit = count_locks;
	CHECK_ERR(restore(&s, top, NULL), ERR_CANCELED);
	end(&s);
	return locked;
}

FSC_CASE(files_that_stay_are_not_locked)
{
	uint32_t few = locks_of_one_change(m, "a", 3);

	CHECK_TRUE(few > 0);
	CHECK_INT_EQ(locks_of_one_change(m, "b", 600), few);
}

/* ---- the scope of a diff ---- */

struct two {
	struct story *old, *new;
	struct buf lines;
	uint64_t met;
	unsigned full_searches;
	int refusal;
	bool forked;
};

static int list_changes(void *ctx, fs_tree_key_fn *fn, void *arg)
{
	struct two *t = ctx;
	struct fsx_rec *a = RB_MIN(fsx_tree, &t->old->records.tree);
	struct fsx_rec *b = RB_MIN(fsx_tree, &t->new->records.tree);
	int err = 0;

	while (!err && a && b) { /* both end with meta's keys */
		int order = slice_cmp(buf_slice(&a->key), buf_slice(&b->key));

		if (order || !slice_eq(buf_slice(&a->value), buf_slice(&b->value)))
			err = fn(arg, buf_slice(order < 0 ? &a->key : &b->key), (struct slice){0});
		a = order <= 0 ? RB_NEXT(fsx_tree, NULL, a) : a;
		b = order >= 0 ? RB_NEXT(fsx_tree, NULL, b) : b;
	}
	return err;
}

static int list_names(void *ctx, const struct fs_tree_search *q, fs_tree_key_fn *fn, void *arg)
{
	struct two *t = ctx;
	int err = t->refusal ? t->refusal : fiber_sleep(1);
	struct fsx_rec *r;

	t->full_searches += q->to - q->from > 1;
	RB_FOREACH(r, fsx_tree, &t->old->records.tree) {
		struct fs_key_parts p;

		if (!fs__key_parse(buf_slice(&r->key), &p) || p.kind != FS_KIND_DENTRY ||
		    p.place < q->from || p.place >= q->to)
			continue;
		for (uint32_t i = 0; i < q->count && !err; i++)
			if (q->inodes[i] == le64_get(r->value.data))
				err = fn(arg, buf_slice(&r->key), buf_slice(&r->value));
	}
	return err;
}

static void add_line(void *ctx, const struct fs_view_change *c)
{
	struct msg line = {""};

	note(&line, c);
	buf_add_slice(&((struct two *)ctx)->lines, slice_str(line.text));
}

static void count_entry(void *ctx, enum fs_tree_phase phase, uint64_t done, uint64_t total)
{
	(void)phase, (void)total;
	((struct two *)ctx)->met = done;
}

/* @want may be NULL. */
static void expect_as_full_walk(struct two *t, const char *path, const char *want)
{
	static const struct fs_tree_index index = {list_changes, list_names, 2};
	struct fs_tree_pair p = {.old = t->old->frozen.fs,
				 .new = t->new->frozen.fs,
				 .forked = t->forked,
				 .root = ROOT,
				 .path = path,
				 .change = add_line,
				 .progress = count_entry,
				 .ctx = t};
	int err = fs_tree_diff(&p, NULL);
	size_t second = t->lines.len + 1;

	CHECK_TRUE(!err || err == ERR_NOT_FOUND);
	buf_add_u8(&t->lines, 0);
	p.index = &index;
	CHECK_INT_EQ(fs_tree_diff(&p, NULL), err);
	buf_add_u8(&t->lines, 0);
	CHECK_STR_EQ((char *)t->lines.data + second, (char *)t->lines.data);
	if (want)
		CHECK_STR_EQ((char *)t->lines.data, want);
	buf_release(&t->lines);
}

/* Compares @s with the present state, and moves @s on to that state. */
static struct two next_diff(struct story *s, int refusal, const char *want)
{
	struct story now = {.m = s->m};
	struct two t = {s, &now, .refusal = refusal};

	freeze(&now);
	expect_as_full_walk(&t, "", want);
	end(&now);
	end(s);
	freeze(s);
	t.new = NULL;
	return t;
}

FSC_CASE(a_diff_of_snapshots_visits_only_changed_names)
{
	struct story s = {.m = m, .top = tc_plant(m, "t", 300)};
	char path[32];
	struct two t;

	freeze(&s);
	set(&s, "t/big", FS_SET_ATIME, (struct fs_attr){.atime_ns = 5});
	CHECK_INT_EQ(next_diff(&s, 0, "").met, 1);
	overwrite_keeping_time(&s, "t/many/f1", 0, "x");
	t = next_diff(&s, 0, "M t/many/f1;");
	CHECK_TRUE(t.met == 4 && t.full_searches == 0);
	set(&s, "t/tool", FS_SET_UID, (struct fs_attr){.uid = 1});
	t = next_diff(&s, 0, "M t/acl/second;M t/many/third;M t/tool;");
	CHECK_TRUE(t.met == 7 && t.full_searches == 1);
	set(&s, "t/plain", FS_SET_UID, (struct fs_attr){.uid = 1});
	CHECK_TRUE(next_diff(&s, ERR_UNSUPPORTED, "M t/plain;").met > 300);
	for (unsigned i = 0; i < 200; i++) { /* more than one request lists */
		snprintf(path, sizeof(path), "t/many/f%u", i);
		set(&s, path, FS_SET_UID, (struct fs_attr){.uid = 1});
	}
	CHECK_INT_EQ(next_diff(&s, 0, NULL).met, 203);
	CHECK_OK(fsc_rename(m, s.top, "many", s.top, "a", 0));
	CHECK_OK(fsc_rename(m, s.top, "acl", s.top, "z", 0));
	CHECK_INT_EQ(next_diff(&s, 0, "R t/many t/a/;R t/acl t/z/;").met, 6);
	end(&s);
}

FSC_CASE(two_histories_may_share_a_data_version)
{
	struct story s, other = {.m = m};
	struct fs_key k;

	begin(&s, m);
	overwrite_keeping_time(&s, "t/plain", 0, "TEXT");
	fs__key_inode(&k, at(&s, "t/plain"));
	fsx_find(&s.records, fs__key_slice(&k))->value.data[FS_F_DATA_VERSION.offset]++;
	freeze(&other);
	expect_as_full_walk(&(struct two){.old = &s, .new = &other}, "", "");
	expect_as_full_walk(&(struct two){&s, &other, .forked = true}, "", "M t/plain;");
	end(&other);
	end(&s);
}

static const char *random_name(struct fsx_mount *m)
{
	static const char *const names[] = {"a", "b", "c", "a.b", "d"};

	return names[fsx_random(m->x) % 5];
}

static fs_ino random_dir(struct fsx_mount *m, fs_ino dir)
{
	for (uint64_t left = fsx_random(m->x) % 10; left > 0; left--) {
		fs_ino below = fsc_ino(m, dir, random_name(m));

		dir = below && S_ISDIR(fsc_attr(m, below).mode) ? below : dir;
	}
	return dir;
}

static void change_inode(struct fsx_mount *m, fs_ino ino)
{
	static const unsigned fields[] = {FS_SET_UID, FS_SET_MTIME, FS_SET_ATIME, FS_SET_SIZE};
	uint8_t n = fsx_random(m->x) % 3, dice = fsx_random(m->x) % 7;
	struct fs_attr a = {.uid = n, .size = n, .mtime_ns = n, .atime_ns = n};

	if (dice < 4)
		(void)fs_setattr(m->fs, ino, fields[dice], &a, NULL);
	else if (dice == 4)
		(void)fs_removexattr(m->fs, ino, slice_str("user.a"));
	else
		(void)fs_setxattr(m->fs, ino, slice_str("user.a"), slice_of(&n, 1), 0);
}

/* Many calls fail, as a rename into the directory itself does. */
static void change_at_random(struct fsx_mount *m, fs_ino top)
{
	fs_ino dir = random_dir(m, top), to = random_dir(m, top);
	const char *name = random_name(m), *other = random_name(m);
	fs_ino ino = fsc_ino(m, dir, name);
	uint64_t dice = fsx_random(m->x) % 12;

	if (!ino && dice < 5)
		(void)fsc_mkdir(m, dir, name);
	else if (!ino && dice < 8)
		(void)fsc_file(m, dir, name, other);
	else if (!ino && dice == 8)
		CHECK_OK(fs_symlink(m->fs, &fsc_cred, dir, slice_str(name), slice_str(other), NULL));
	else if (!ino || dice < 3)
		change_inode(m, ino ? ino : dir);
	else if (dice < 8)
		(void)fsc_rename(m, dir, name, to, other, dice == 3 ? FS_RENAME_EXCHANGE : 0);
	else if (dice < 11)
		(void)fsc_link(m, ino, to, other);
	else if (fsc_unlink(m, dir, name) != 0)
		(void)fsc_rmdir(m, dir, name);
}

static void compare_random_states(struct fsx_mount *m)
{
	static const char *const paths[] = {"", "a", "b", "a/a"};
	static struct story states[6];

	for (unsigned n = 0; n < 6; n++) {
		m->fs->o.spread_all = fsx_random(m->x) % 3 == 0;
		for (uint64_t left = n ? 1 + fsx_random(m->x) % 12 : 200; left > 0; left--)
			change_at_random(m, ROOT);
		states[n] = (struct story){.m = m};
		freeze(&states[n]);
	}
	for (unsigned i = 0; i < 6 * 6 * 4; i++)
		expect_as_full_walk(&(struct two){.old = &states[i % 6], .new = &states[i / 6 % 6]},
				    paths[i / 36], NULL);
	for (unsigned n = 0; n < 6; n++)
		end(&states[n]);
}

static void a_scope_never_changes_a_diff_of_random_histories(void)
{
	for (uint64_t seed = 1; seed <= sample_of(20); seed++)
		fsc_run_on(fsx_new(4, seed), compare_random_states);
}

/* ---- restores of random trees ---- */

static void change_rights(struct fsx_mount *m, fs_ino ino)
{
	struct fs_attr a = {.mode = fsx_random(m->x) % 010000, .gid = fsx_random(m->x) % 3};
	uint32_t mode = fsc_attr(m, ino).mode, dice = fsx_random(m->x) % 5;
	const char *acl = S_ISDIR(mode) && a.gid == 0 ? FS_X_ACL_DEFAULT : FS_X_ACL_ACCESS;

	if (S_ISLNK(mode))
		return;
	if (dice < 2)
		CHECK_OK(fs_setattr(m->fs, ino, FS_SET_MODE | FS_SET_GID, &a, NULL));
	else if (dice < 4)
		tc_set_acl(m, ino, acl, a.mode);
	else
		CHECK_OK(fs_removexattr(m->fs, ino, slice_str(acl)));
}

static void change_tree(struct story *s, uint64_t changes)
{
	for (; changes > 0; changes--) {
		fs_ino dir = random_dir(s->m, s->top), ino = fsc_ino(s->m, dir, random_name(s->m));

		change_rights(s->m, ino ? ino : dir);
		change_at_random(s->m, s->top);
	}
}

static void restore_random_changes(struct fsx_mount *m)
{
	struct story s = {.m = m, .top = fsc_mkdir(m, ROOT, "t")};

	change_tree(&s, 150);
	freeze(&s);
	change_tree(&s, 1 + fsx_random(m->x) % 60);
	s.m = fsx_mount(m->x); /* like the command, it must wait for its first inode numbers */
	m->x->delay_ns = NS_PER_MS;
	CHECK_OK(restore(&s, "t", NULL));
	m->x->delay_ns = 0;
	expect_restored(&s, "t");
	end(&s);
}

static void a_restore_undoes_any_random_changes(void)
{
	for (uint64_t seed = 1; seed <= sample_of(100); seed++)
		fsc_run_on(fsx_new(4, seed), restore_random_changes);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_diff_trusts_no_times),
	CHECK_TEST(a_renamed_directory_is_one_change),
	CHECK_TEST(a_file_may_vanish_during_a_diff),
	CHECK_TEST(a_restore_is_exact_and_keeps_what_is_equal),
	CHECK_TEST(hard_links_come_back_and_part_again),
	CHECK_TEST(parents_come_back_but_symlinks_are_not_followed),
	CHECK_TEST(a_change_to_a_file_that_stays_is_a_conflict),
	CHECK_TEST(a_check_of_many_requests_skips_none),
	CHECK_TEST(a_name_that_came_and_went_is_a_conflict),
	CHECK_TEST(files_that_stay_are_not_locked),
	CHECK_TEST(a_diff_of_snapshots_visits_only_changed_names),
	CHECK_TEST(two_histories_may_share_a_data_version),
	CHECK_TEST(a_scope_never_changes_a_diff_of_random_histories),
	CHECK_TEST(a_restore_undoes_any_random_changes),
};
CHECK_MAIN(tests)
