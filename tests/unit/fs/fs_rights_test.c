/* The rights of users in file calls, also while somebody takes them away. */
#include "fs/rights/acl.h"
#include "tests/lib/fs_case.h"

#define ME	7u
#define TEAM	8u /* a further group of ME */
#define OTHER	9u
#define BIG	(2 * FS_CALL_PART + 5)
#define S(text) slice_str(text)

static const uint32_t team = TEAM;
static const uint8_t big[BIG] = {1};
static struct fs_user me;
static struct fs *node, *admin; /* two clients, so that the node's hints go stale */
static struct fs_answer got;
static char text[64]; /* the beginning of got.data */

static void begin(struct fsx_mount *m)
{
	me = (struct fs_user){.cred = {ME, ME, 027}, .groups = &team, .group_count = 1};
	node = m->fs;
	admin = fsx_mount(m->x)->fs;
}

static struct fs_attr attr_of(const char *path)
{
	struct fs_attr a = {0};

	(void)fs_path_lookup(admin, S(path), false, &a);
	return a;
}

static void own(const char *path, uint32_t uid, uint32_t gid, uint32_t mode)
{
	CHECK_OK(fs_setattr(admin, attr_of(path).ino, FS_SET_MODE | FS_SET_UID | FS_SET_GID,
			    &(struct fs_attr){.uid = uid, .gid = gid, .mode = mode}, NULL));
}

static void file(const char *path, const char *value)
{
	CHECK_OK(fs_kv_put(admin, &(struct fs_cred){OTHER, OTHER, 0}, S(path), S(value), true));
}

static void link_in(const char *dir, const char *name, const char *target)
{
	CHECK_OK(fs_symlink(admin, &fsc_cred, attr_of(dir).ino, S(name), S(target), NULL));
}

static int call(struct fs_call q, const char *path, struct slice value)
{
	struct fs_kv_item items[] = {{.path = S(path), .value = value}, {.path = value}};
	int err;

	items[0].absent = q.verb == FS_MPUT;
	q.items = items;
	q.count = q.verb == FS_SWAP ? 2 : 1;
	err = fs_call_run_as(node, &me, &q, &got);
	memset(text, 0, sizeof(text));
	if (got.data.len > 0)
		memcpy(text, got.data.data, got.data.len < sizeof(text) ? got.data.len : sizeof(text));
	buf_release(&got.data);
	return err;
}

/* SWAP exchanges with @value; MPUT deletes. */
static int try(enum fs_verb verb, const char *path, const char *value)
{
	return call((struct fs_call){.verb = verb, .with_attr = true}, path, S(value));
}

static bool told(const char *word)
{
	return memmem(text, sizeof(text), word, strlen(word)) != NULL;
}

FSC_CASE(one_digit_of_the_mode_counts)
{
	static const uint32_t cases[][3] = {{ME, ME, 6}, {OTHER, ME, 3}, {OTHER, TEAM, 3}, {0, 0, 0}};

	begin(m);
	file("f", "x");
	for (unsigned i = 0; i < 4 * 512; i++) {
		const uint32_t *c = cases[i / 512];
		unsigned digit = i % 512 >> c[2];

		own("f", c[0], c[1], i % 512);
		CHECK_ERR(try(FS_GET, "f", ""), digit & 4 ? 0 : ERR_ACCESS);
		CHECK_ERR(try(FS_WATCH, "f", ""), digit & 4 ? 0 : ERR_ACCESS);
		CHECK_ERR(try(FS_PUT, "f", "x"), digit & 2 ? 0 : ERR_ACCESS);
		CHECK_ERR(try(FS_CAS, "f", "y"), (digit & 6) == 6 ? ERR_CONDITION : ERR_ACCESS);
		CHECK_TRUE(told("x") == ((digit & 6) == 6));
	}
}

FSC_CASE(a_closed_directory_tells_nothing)
{
	static const char *const paths[] = {"d/f", "d/none", "d/f/x", "d/../f", "d/.", "l/f"};
	struct fs_entry e;
	struct dec d;

	begin(m);
	file("d/f", "secret");
	file("f", "");
	link_in("/", "l", "d");
	own("d", OTHER, OTHER, 0776);
	for (unsigned i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
		for (enum fs_verb v = FS_STAT; v <= FS_SWAP; v++) {
			CHECK_ERR(try(v, paths[i], "f"), ERR_ACCESS);
			CHECK_TRUE(!text[0] && !got.ino && !got.version && !got.size);
		}
	}
	CHECK_OK(try(FS_LIST, "d", ""));
	dec_init(&d, slice_of(text, sizeof(text)));
	CHECK_TRUE(fs_entry_next(&d, &e) && !e.known && e.size == 0);
	own("d", OTHER, OTHER, 0771);
	CHECK_ERR(try(FS_LIST, "d", ""), ERR_ACCESS);
	CHECK_ERR(call((struct fs_call){.verb = FS_LIST, .ino = attr_of("d").ino}, "/", S("")),
		  ERR_STALE);
	CHECK_ERR(try(FS_PUT, "d/new", ""), ERR_ACCESS);
	CHECK_ERR(try(FS_PUT, "d/sub/new", ""), ERR_ACCESS);
	CHECK_ERR(try(FS_DEL, "d/f", ""), ERR_ACCESS);
}

FSC_CASE(the_mask_limits_a_list)
{
	struct fs_acl acl = {5, {{FS_ACL_USER_OBJ, 6, 0}, {FS_ACL_USER, 6, ME}, {FS_ACL_GROUP_OBJ, 0, 0},
				 {FS_ACL_MASK, 4, 0}, {FS_ACL_OTHER, 2, 0}}};
	uint8_t b[FS_ACL_SIZE_MAX];

	begin(m);
	file("f", "");
	CHECK_OK(fs_setxattr(admin, attr_of("f").ino, S(FS_X_ACL_ACCESS), fs__acl_encode(&acl, b), 0));
	CHECK_OK(try(FS_GET, "f", ""));
	CHECK_ERR(try(FS_PUT, "f", ""), ERR_ACCESS);
}

FSC_CASE(sticky_directories_protect)
{
	begin(m);
	file("t/f", "");
	link_in("t", "l", "f");
	own("t", 0, 0, 01777);
	CHECK_OK(try(FS_PUT, "t/mine", ""));
	CHECK_ERR(try(FS_DEL, "t/f", ""), ERR_PERM);
	CHECK_ERR(try(FS_MPUT, "t/f", ""), ERR_PERM);
	CHECK_ERR(try(FS_SWAP, "t/mine", "t/f"), ERR_PERM);
	CHECK_OK(try(FS_PUT, "t/l", ""));
	me.protected_symlinks = me.protected_regular = 1;
	CHECK_ERR(try(FS_GET, "t/l", ""), ERR_ACCESS);
	CHECK_ERR(try(FS_PUT, "t/f", ""), ERR_ACCESS);
	CHECK_OK(try(FS_PUT, "t/mine", ""));
	CHECK_OK(try(FS_DEL, "t/mine", ""));
	own("t", fsc_cred.uid, 0, 01777);
	CHECK_OK(try(FS_GET, "t/l", ""));
}

FSC_CASE(writes_set_owner_and_mode)
{
	begin(m);
	file("d/f", "");
	own("d", 0, 77, 02777);
	own("d/f", 0, 0, 06777);
	CHECK_OK(try(FS_PUT, "d/f", "x"));
	CHECK_TRUE(attr_of("d/f").mode == (S_IFREG | 0777));
	CHECK_OK(try(FS_PUT, "d/e/f", "x"));
	CHECK_TRUE(attr_of("d/e").mode == (S_IFDIR | 02750));
	CHECK_TRUE(attr_of("d/e/f").uid == ME && attr_of("d/e/f").gid == 77);
	me.read_only = true;
	for (enum fs_verb v = FS_PUT; v <= FS_SWAP; v++)
		CHECK_ERR(try(v, "d/f", "d/e/f"), ERR_READ_ONLY);
}

FSC_CASE(nothing_leaves_the_prefix)
{
	static const char *const paths[] = {"/f", "../f", "../../f", "up/f", "top/f", "top/../up/f"};

	begin(m);
	file("f", "outside");
	file("a/f", "outside");
	file("a/b/f", "inside");
	link_in("a/b", "up", "..");
	link_in("a/b", "top", "/");
	own("a", 0, 0, 0700);
	me.prefix = S("/a/b");
	for (unsigned i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
		CHECK_TRUE(try(FS_GET, paths[i], "") == 0 && told("inside"));
	me.prefix = S("a/b/top");
	CHECK_ERR(try(FS_GET, "f", ""), ERR_ACCESS);
}

FSC_CASE(extreme_calls_get_an_answer)
{
	static char deep[FS_PATH_MAX];

	begin(m);
	own("/", ME, ME, 0700);
	CHECK_OK(call((struct fs_call){.verb = FS_PUT}, "f", slice_of(big, BIG)));
	for (uint64_t at = 3; at <= INT64_MAX; at = 2 * at + 1) {
		CHECK_ERR(call((struct fs_call){.verb = FS_GET, .cursor = at}, "f", S("")),
			  at < FS_CALL_VALUE_MAX / FS_CALL_PART ? 0 : ERR_TOO_BIG);
		CHECK_OK(call((struct fs_call){.verb = FS_LIST, .cursor = at}, "/", S("")));
	}
	for (size_t i = 0; i + 1 < sizeof(deep); i++)
		deep[i] = i % 2 ? '/' : 'd';
	CHECK_ERR(try(FS_PUT, deep, ""), ERR_TOO_BIG);
	file(deep, "");
	link_in("/", "loop", "loop");
	for (enum fs_verb v = FS_STAT; v <= FS_SWAP; v++) {
		CHECK_ERR(try(v, deep, "f"), ERR_TOO_BIG);
		CHECK_ERR(try(v, "loop/x", "f"), ERR_LOOP);
	}
}

/* ---- races: the right goes before the call's first request, then before its second, ... ---- */

enum blow { CLOSE_ANCESTOR, MOVE_ANCESTOR, MOVE_PREFIX, CLOSE_TARGETS, BLOWS };

static struct race {
	enum fs_verb verb;
	const char *path, *value; /* NULL: a large one */
} const races[] = {
	{FS_GET, "a/b/f", ""},	 {FS_MGET, "a/b/f", ""},   {FS_LIST, "a/b", ""},
	{FS_CAS, "a/b/f", "x"},	 {FS_PUT, "a/b/f", "x"},   {FS_PUT, "a/b/f", NULL},
	{FS_PUT, "a/b/n", NULL}, {FS_PUT, "a/b/c/n", "x"}, {FS_DEL, "a/b/f", ""},
	{FS_MPUT, "a/b/f", ""},	 {FS_WATCH, "a/b/f", ""},  {FS_SWAP, "a/b/f", "g"},
};
static const struct race *race;
static enum blow blow;
static int countdown;
static struct fiber *caller;
static const char *dir_then, *file_then;
static uint64_t state_then, version_then;

static uint64_t state(void)
{
	return attr_of(dir_then).data_version << 32 | attr_of(file_then).data_version;
}

static void strike(struct fsx *x, const struct txn_mini *mini)
{
	struct buf value = BUF_INIT;
	bool moves = blow == MOVE_ANCESTOR || blow == MOVE_PREFIX;

	(void)x;
	(void)mini;
	if (fiber_self() != caller || countdown-- != 0)
		return;
	if (blow == CLOSE_ANCESTOR) {
		own("p/a", 0, 0, 0700);
	} else if (blow == MOVE_ANCESTOR) {
		CHECK_OK(fs_kv_swap(admin, S("p/a"), S("q/a")));
	} else if (blow == MOVE_PREFIX) {
		CHECK_OK(fs_kv_swap(admin, S("p"), S("q")));
	} else { /* one of the two, so that neither hides a missing check of the other */
		bool of_dir = race->verb == FS_DEL || race->verb == FS_MPUT || race->verb == FS_SWAP ||
			      strcmp(race->path, "a/b/f") != 0;

		own(of_dir ? "p/a/b" : "p/a/b/f", 0, 0, 0711);
	}
	dir_then = moves ? "q/a/b" : "p/a/b";
	file_then = moves ? "q/a/b/f" : "p/a/b/f";
	file(file_then, "secret");
	file(moves ? "q/a/b/secret" : "p/a/b/secret", "");
	CHECK_OK(fs_kv_get(admin, S(file_then), &value, &version_then));
	buf_release(&value);
	state_then = state();
}

static void run_race(struct fsx_mount *m)
{
	int err;

	begin(m);
	file("p/a/b/f", "public"); /* as long as "secret": no condition on the size helps */
	file("p/g", "");
	file("q/a/f", "");
	own("q/a", 0, 0, 0700);
	me.prefix = S("p");
	caller = fiber_self();
	m->x->before = strike;
	err = call((struct fs_call){.verb = race->verb}, race->path,
		   race->value ? S(race->value) : slice_of(big, BIG));
	m->x->before = NULL;
	if (countdown >= 0)
		CHECK_ERR(err, race->verb == FS_CAS ? ERR_CONDITION : 0);
	else
		CHECK_TRUE(state() == state_then && !told("secret") && got.version != version_then);
	if (countdown < 0 && blow != CLOSE_TARGETS)
		CHECK_ERR(err, ERR_ACCESS);
}

static void who_takes_a_right_away_wins_each_race(void)
{
	for (unsigned i = 0; i < BLOWS * sizeof(races) / sizeof(races[0]); i++) {
		int at = 0;

		race = &races[i / BLOWS];
		blow = i % BLOWS;
		do {
			countdown = at++;
			fsc_run(run_race);
		} while (countdown < 0);
		CHECK_TRUE(at > 5);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(one_digit_of_the_mode_counts),
	CHECK_TEST(a_closed_directory_tells_nothing),
	CHECK_TEST(the_mask_limits_a_list),
	CHECK_TEST(sticky_directories_protect),
	CHECK_TEST(writes_set_owner_and_mode),
	CHECK_TEST(nothing_leaves_the_prefix),
	CHECK_TEST(extreme_calls_get_an_answer),
	CHECK_TEST(who_takes_a_right_away_wins_each_race),
};
CHECK_MAIN(tests)
