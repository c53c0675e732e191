/* Bytes in JSON: nothing is lost, and a field stays a string. */
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tools/output/json_out.h"

static const char *field(const json_t *o, const char *name)
{
	return json_string_value(json_object_get(o, name));
}

static void text_is_itself(void)
{
	static const char *const words[] = {
		"", "a/b", "k\xc3\xa4se", "\xe2\x82\xac", "\xf0\x9f\x98\x80", "a\"b\\n"};

	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
		json_t *o = json_object();

		json_put_text(o, "key", words[i]);
		CHECK_STR_EQ(field(o, "key"), words[i]);
		CHECK_U64_EQ(json_object_size(o), 1);
		json_decref(o);
	}
}

static void other_bytes_are_escaped_and_given(void)
{
	static const struct {
		const char *in, *text, *digits;
	} rows[] = {
		{"a\xff", "a\\xff", "61ff"},
		{"\xc3", "\\xc3", "c3"},				  /* cut */
		{"\xc3\xa4\xa4", "\xc3\xa4\\xa4", "c3a4a4"},		  /* the character stays */
		{"\xc0\xaf", "\\xc0\\xaf", "c0af"},			  /* overlong */
		{"\xed\xa0\x80", "\\xed\\xa0\\x80", "eda080"},		  /* half of a pair */
		{"\xf4\x90\x80\x80", "\\xf4\\x90\\x80\\x80", "f4908080"}, /* above U+10FFFF */
		{"\xf8\x88\x80\x80\x80", "\\xf8\\x88\\x80\\x80\\x80", "f888808080"},
	};

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		json_t *o = json_object();

		json_put_text(o, "key", rows[i].in);
		CHECK_STR_EQ(field(o, "key"), rows[i].text);
		CHECK_STR_EQ(field(o, "key_base16"), rows[i].digits);
		json_decref(o);
	}
}

/* Whatever jansson takes for UTF-8: both fields are there, or the one. */
static void every_short_string_is_kept(void)
{
	for (uint32_t v = 0; v < 1u << 16; v++) {
		uint8_t in[5] = {(uint8_t)(v >> 8), (uint8_t)v, 0x80, 0x80, 'x'};
		json_t *o = json_object();

		json_put_bytes(o, "key", slice_of(in, sizeof(in)));
		if (!json_is_string(json_object_get(o, "key")))
			CHECK_FAIL("%02x %02x is lost", in[0], in[1]);
		json_decref(o);
	}
}

static void values_keep_their_first_form(void)
{
	json_t *o = json_object();

	json_put_value(o, "value", slice_str("\xff\x01"));
	CHECK_STR_EQ(field(json_object_get(o, "value"), "base16"), "ff01");
	CHECK_STR_EQ(field(o, "value_base16"), "ff01");
	json_put_value(o, "other", slice_of("a\0b", 3));
	CHECK_U64_EQ(json_string_length(json_object_get(o, "other")), 3);
	json_decref(o);
}

static const struct check_test tests[] = {
	CHECK_TEST(text_is_itself),
	CHECK_TEST(other_bytes_are_escaped_and_given),
	CHECK_TEST(every_short_string_is_kept),
	CHECK_TEST(values_keep_their_first_form),
};
CHECK_MAIN(tests)
