/* The volumes of a credential, and the form in which a membership stores them. */
#include "base/err.h"
#include "base/volume_id.h"
#include "kv/access/access.h"
#include "tests/lib/check.h"

static uint64_t root_of(uint32_t index)
{
	return 0x7fffull << 48 | (uint64_t)(VOLUME_FIRST + index) << VOLUME_SHIFT | 0xfffffffffull;
}

static int add(struct kv_tenancy *t, uint32_t index, const char *path)
{
	return kv_tenancy_add(t, root_of(index), slice_str(path));
}

static void only_volumes_with_plain_paths_are_added(void)
{
	static const char *const bad[] = {"", "/", "ab", "/a\nb", "/a\x7f"};
	struct kv_tenancy t = {0};
	char text[KV_TENANCY_SIZE];

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_ERR(add(&t, 0, bad[i]), ERR_INVAL);
	CHECK_ERR(kv_tenancy_add(&t, 7, slice_str("/a")), ERR_INVAL);
	CHECK_ERR(kv_tenancy_add(&t, root_of(0) | 1ull << 63, slice_str("/a")), ERR_INVAL);
	CHECK_OK(add(&t, 0, "/a"));
	CHECK_OK(add(&t, 0, "/again"));
	CHECK_OK(add(&t, 1, "/b/c"));
	CHECK_STR_EQ(kv_tenancy_text(&t, text), "/a,/b/c");
	CHECK_SLICE_EQ(kv_tenancy_path(&t, 1), slice_str("/b/c"));
	CHECK_TRUE(kv_tenancy_has(&t, VOLUME_FIRST + 1));
	CHECK_FALSE(kv_tenancy_has(&t, VOLUME_FIRST + 2) || kv_tenancy_has(&t, 0));
}

static void paths_match_by_whole_names(void)
{
	struct kv_tenancy t = {0};
	const char *rest = NULL;

	CHECK_OK(add(&t, 0, "/a"));
	CHECK_OK(add(&t, 1, "/ab/c"));
	CHECK_INT_EQ(kv_tenancy_find(&t, "/a", &rest), 0);
	CHECK_STR_EQ(rest, "");
	CHECK_INT_EQ(kv_tenancy_find(&t, "ab//c/d", &rest), 1);
	CHECK_STR_EQ(rest, "/d");
	CHECK_INT_EQ(kv_tenancy_find(&t, "/ab", &rest), -1);
	CHECK_INT_EQ(kv_tenancy_find(&t, "/abc", &rest), -1);
	CHECK_INT_EQ(kv_tenancy_find(&t, "/ab/cd", &rest), -1);
	CHECK_INT_EQ(kv_tenancy_find(&t, "", &rest), -1);
}

/* As many volumes and bytes as fit. */
static struct kv_tenancy largest(void)
{
	struct kv_tenancy t = {0};
	char path[KV_TENANCY_SIZE];
	size_t left;

	for (uint32_t i = 0; i + 1 < KV_TENANCY_VOLUMES; i++)
		CHECK_OK(add(&t, i, "/a"));
	left = KV_TENANCY_SIZE - strlen(t.paths) - 2;
	memset(path, 'x', sizeof(path));
	path[0] = '/';
	CHECK_ERR(kv_tenancy_add(&t, root_of(t.count), slice_of(path, left + 1)), ERR_LIMIT);
	CHECK_OK(kv_tenancy_add(&t, root_of(t.count), slice_of(path, left)));
	return t;
}

static void a_ninth_volume_is_refused(void)
{
	struct kv_tenancy t = {0};

	for (uint32_t i = 0; i <= KV_TENANCY_VOLUMES; i++)
		CHECK_ERR(add(&t, i, "/a"), i < KV_TENANCY_VOLUMES ? 0 : ERR_LIMIT);
}

static struct kv_pass stored(struct kv_pass p)
{
	const struct kv_access in = {KV_DOOR_CLOSED, .last_number = 1, .passes = &p,
				     .pass_count = 1};
	struct buf bytes = BUF_INIT;
	struct kv_access out;
	struct dec d;

	p.number = 1;
	strcpy(p.name, "web");
	kv_access_encode(&bytes, &in);
	dec_init(&d, buf_slice(&bytes));
	kv_access_decode(&d, &out);
	CHECK_OK(dec_end(&d));
	CHECK_INT_EQ(out.adopted_count, 0);
	p = out.passes[0];
	kv_access_release(&out);
	buf_release(&bytes);
	return p;
}

static void an_offer_keeps_its_volumes_and_dates(void)
{
	const struct kv_tenancy t = largest();
	struct kv_pass p = {.role = KV_ROLE_READER, .tenancy = t, .offered_s = 5, .expires_s = 6};

	CHECK_FALSE(stored(p).withholds);
	p.withholds = true;
	p = stored(p);
	CHECK_TRUE(p.withholds);
	CHECK_TRUE(p.role == KV_ROLE_READER && p.state == KV_PASS_OFFERED && !p.mirror);
	CHECK_TRUE(p.offered_s == 5 && p.expires_s == 6 && !p.export.prefix[0]);
	CHECK_INT_EQ(p.tenancy.count, t.count);
	CHECK_MEM_EQ(p.tenancy.roots, t.roots, sizeof(t.roots));
	CHECK_STR_EQ(p.tenancy.paths, t.paths);
}

static void a_writer_keeps_its_rights(void)
{
	for (int claims = 0; claims < 2; claims++) {
		struct kv_pass p = {.role = KV_ROLE_MOUNT, .tenancy = largest()};

		p.tenancy.writes = true;
		p.tenancy.claims = claims;
		p = stored(p);
		CHECK_TRUE(p.role == KV_ROLE_MOUNT && p.tenancy.writes);
		CHECK_INT_EQ(p.tenancy.count, KV_TENANCY_VOLUMES);
		CHECK_INT_EQ(p.tenancy.claims, claims);
	}
}

static void any_other_form_stays_a_user(void)
{
	enum { NOBODY = 65534, A = VOLUME_FIRST << 4, B = A + 16 };
	static const struct kv_export forms[] = {
		{NOBODY, NOBODY, {A, 2}, 2, false, true, "\1/a"}, /* a tenant */
		{0, NOBODY, {A, 2}, 2, false, true, "\1/a"},
		{NOBODY, NOBODY - 3, {A, 2}, 2, false, true, "\1/a"},
		{NOBODY, 0, {A, 2}, 2, false, true, "\1/a"},
		{NOBODY, NOBODY, {A, 2}, 2, false, false, "\1/a"},
		{NOBODY, NOBODY, {A, 2}, 2, false, true, "//a"},
		{NOBODY, NOBODY, {0, 2}, 2, false, true, "\1/a"},
		{NOBODY, NOBODY, {A, 2}, 1, false, true, "\1/a"},
		{NOBODY, NOBODY, {0}, 0, false, true, "\1"},
		{NOBODY, NOBODY, {A, 2}, 2, false, true, "\1/a\n/b"},
		{NOBODY, NOBODY, {A, 2, B, 3}, 4, false, true, "\1/a"},
		{NOBODY, NOBODY, {A, 2, A, 3}, 4, false, true, "\1/a\n/b"},
	};

	for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
		struct kv_pass p =
			stored((struct kv_pass){.role = KV_ROLE_USER, .export = forms[i]});

		CHECK_INT_EQ(p.role, i == 0 ? KV_ROLE_READER : KV_ROLE_USER);
		CHECK_INT_EQ(p.tenancy.count, i == 0);
		CHECK_STR_EQ(p.export.prefix, i == 0 ? "" : forms[i].prefix);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(only_volumes_with_plain_paths_are_added),
	CHECK_TEST(paths_match_by_whole_names),
	CHECK_TEST(a_ninth_volume_is_refused),
	CHECK_TEST(an_offer_keeps_its_volumes_and_dates),
	CHECK_TEST(a_writer_keeps_its_rights),
	CHECK_TEST(any_other_form_stays_a_user),
};

CHECK_MAIN(tests)
