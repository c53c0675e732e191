/* One writer's share of its link, with the chain and without it. The fault begins after two writes.
 */
#include <stdio.h>

#include "base/u64.h"
#include "tests/lib/chain_world.h"
#include "tests/lib/check.h"

#define WRITES	   8u
#define BLOCKS	   32u
#define WRITE_SIZE ((uint64_t)BLOCKS * BLOCK_SIZE)
#define WRITE_NS   (WRITE_SIZE * 8 * NS_PER_US / CW_MBIT)
#define FAR_NS	   (40 * NS_PER_MS)
#define NOTICE_NS  (25 * NS_PER_MS) /* that the first write after a fault may lose */

enum mode { INLINE, SPLIT, PUSHED, MODES };

struct row {
	const char *name;
	uint32_t members;
	uint64_t percent;		   /* of the link, that pushes reach at least */
	uint32_t dead;			   /* a host; or 0 */
	uint32_t frozen, slow, far, apart; /* sets of hosts */
	uint64_t later_ns;		   /* two faults show one after the other */
};

struct result {
	uint64_t percent, longest_ns;
};

static void strike(const struct row *row)
{
	if (row->dead)
		cw_kill(row->dead);
	for (uint32_t id = 0; id < CW_HOSTS; id++) {
		if (row->frozen >> id & 1)
			cw.hosts[id].frozen_ns = cw.now_ns;
		if (row->slow >> id & 1)
			cw.hosts[id].mbit = CW_MBIT / 10;
	}
	for (uint32_t from = 0; from < CW_HOSTS; from++)
		for (uint32_t to = 0; to < CW_HOSTS; to++)
			cw.hosts[from].to[to].is_cut |= row->apart >> from & row->apart >> to & 1;
}

static struct result measure(const struct row *row, enum mode mode)
{
	struct result r = {0};
	uint64_t start_ns;

	cw_start(row->members);
	cw.is_local = mode == INLINE;
	for (uint32_t id = 0; id < CW_HOSTS; id++)
		cw.hosts[id].delay_ns = row->far >> id & 1 ? FAR_NS : 0;
	for (unsigned i = 0; i < 2; i++)
		(void)cw_write(BLOCKS, mode == PUSHED);
	cw_run(WRITE_NS);
	strike(row);
	start_ns = cw.now_ns;
	for (unsigned i = 0; i < WRITES; i++)
		r.longest_ns = u64_max(r.longest_ns, cw_write(BLOCKS, mode == PUSHED));
	r.percent = 100 * WRITES * WRITE_NS / (cw.now_ns - start_ns);
	cw_end();
	return r;
}

static void no_follower_slows_writes_down(void)
{
	static const struct row rows[] = {
		{"healthy", 3, .percent = 93},
		{"relay dead", 3, 93, .dead = 2},
		{"relay frozen", 3, 80, .frozen = 0x04},
		{"last frozen", 3, 93, .frozen = 0x08},
		{"relay slow", 3, 75, .slow = 0x04},
		{"last slow", 3, 93, .slow = 0x08},
		{"one far", 3, 93, .far = 0x04},
		{"both far", 3, 48, .far = 0x0c},
		{"both far, relay frozen", 3, 40, .frozen = 0x04, .far = 0x0c},
		{"one far, the other frozen", 3, 40, .frozen = 0x08, .far = 0x04},
		{"no link between followers", 3, 90, .apart = 0x0c},
		{"healthy", 5, .percent = 90},
		{"second frozen", 5, 60, .frozen = 0x08},
		{"second slow", 5, 60, .slow = 0x08},
		{"first and third frozen", 5, 50, .frozen = 0x14, .later_ns = WRITE_NS},
		{"first and third slow", 5, 50, .slow = 0x14, .later_ns = WRITE_NS},
		{"three far", 5, 30, .far = 0x1c},
		{"no link within the front", 5, 90, .apart = 0x0c},
		{"no link between followers", 5, 20, .apart = 0x3c},
	};
	bool all_hold = true;

	for (const struct row *row = rows; row < rows + sizeof(rows) / sizeof(rows[0]); row++) {
		uint64_t notice_ns = NOTICE_NS + row->later_ns + (row->far ? 2 * FAR_NS : 0);
		struct result r[MODES];
		bool holds;

		for (enum mode mode = 0; mode < MODES; mode++)
			r[mode] = measure(row, mode);
		holds = r[PUSHED].percent >= u64_max(row->percent, r[INLINE].percent) &&
			r[PUSHED].longest_ns <= r[INLINE].longest_ns + notice_ns;
		printf("%u members, %-26s", row->members, row->name);
		for (enum mode mode = 0; mode < MODES; mode++)
			printf("  %2u%% %4u ms", (unsigned)r[mode].percent,
			       (unsigned)(r[mode].longest_ns / NS_PER_MS));
		puts(holds ? "" : "  too slow");
		all_hold &= holds;
	}
	CHECK_TRUE(all_hold);
}

static void each_node_sends_the_data_once(void)
{
	for (enum mode mode = SPLIT; mode <= PUSHED; mode++) {
		cw_start(3);
		for (unsigned i = 0; i < 2 * WRITES; i++)
			(void)cw_write(BLOCKS, mode == PUSHED);
		cw_run(WRITE_NS);
		for (uint32_t id = 1; id <= cw.members; id++) {
			CHECK_INT_EQ(cw.hosts[id].got, 2 * WRITES);
			CHECK_TRUE(cw.hosts[id].bytes_out < 2 * WRITES * WRITE_SIZE * 115 / 100);
		}
		CHECK_TRUE(mode == SPLIT || cw.hosts[3].frames_out < 2 * WRITES * BLOCKS / 4);
		cw_end();
	}
}

/* Its delay is too short to start a race. */
static void a_slightly_slow_relay_is_replaced(void)
{
	const uint32_t blocks = KV_PUSH_BYTES_MIN / BLOCK_SIZE;
	uint64_t took_ns[CW_WRITES_MAX];

	cw_start(3);
	for (uint32_t id = 0; id <= cw.members; id++)
		cw.hosts[id].mbit = (id == 2 ? 2 : 10) * CW_MBIT;
	for (unsigned i = 0; i < CW_WRITES_MAX; i++)
		took_ns[i] = cw_write(blocks, true);
	cw_end();
	CHECK_TRUE(2 * took_ns[CW_WRITES_MAX - 1] < took_ns[0]);
}

static const struct check_test tests[] = {
	CHECK_TEST(no_follower_slows_writes_down),
	CHECK_TEST(each_node_sends_the_data_once),
	CHECK_TEST(a_slightly_slow_relay_is_replaced),
};
CHECK_MAIN(tests)
