/* Threads, ancestors, reused pids and inherited descriptors, as the real /proc shows them. */
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#include "mount/fence/lineage.h"
#include "tests/lib/check.h"

static struct lineage_file files[2];
static struct lineage all = {.files = files};

static uint64_t id_of(pid_t thread)
{
	pid_t wrong = getppid();

	return lineage_identify(thread, &wrong);
}

/* A process that had this one's pid in the first second after the boot. */
static uint64_t namesake(void)
{
	return (uint64_t)getpid();
}

static int verdict(uint64_t id)
{
	lineage_survey(&all);
	return (int)lineage_judge(&all, id).state;
}

static void lose(uint64_t opener, uint64_t locker)
{
	files[0] = (struct lineage_file){.opener = opener, .locker = locker, .lost = true};
	all.count = 1;
}

static void *lock_and_call(void *result)
{
	lose(0, id_of(gettid()));
	*(int *)result = verdict(lineage_present(gettid()));
	return NULL;
}

static void a_thread_stands_for_its_process(void)
{
	pthread_t thread;
	int result = -1;

	CHECK_OK(pthread_create(&thread, NULL, lock_and_call, &result));
	CHECK_OK(pthread_join(thread, NULL));
	CHECK_INT_EQ(result, LINEAGE_FENCED);
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FENCED);
	CHECK_INT_EQ(files[0].holder, getpid());
}

static void it_reaches_down_but_not_up(void)
{
	lose(id_of(getppid()), 0);
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FENCED);
	lose(id_of(getpid()), 0);
	CHECK_INT_EQ(verdict(id_of(getppid())), LINEAGE_FREE);
}

static void a_reused_pid_is_another_process(void)
{
	lose(namesake(), namesake());
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FREE);
	CHECK_INT_EQ(files[0].holder, 0);
	CHECK_INT_EQ(verdict(namesake()), LINEAGE_UNKNOWN);
	CHECK_INT_EQ(verdict(0), LINEAGE_UNKNOWN);
}

static void an_heir_has_a_descriptor_that_it_did_not_open(void)
{
	struct stat st;
	int fds[2];

	CHECK_OK(pipe(fds));
	CHECK_OK(fstat(fds[0], &st));
	lose(namesake(), 0);
	all.device = st.st_dev;
	files[0].ino = st.st_ino;
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FENCED);
	lineage_find_heirs(&all);
	CHECK_INT_EQ(files[0].holder, getpid());
	files[all.count++] = (struct lineage_file){.ino = st.st_ino, .opener = id_of(getpid())};
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FENCED); /* it has two, and opened one */
	close(fds[1]);
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FREE);
	files[1].closed = true;
	CHECK_INT_EQ(verdict(id_of(getpid())), LINEAGE_FENCED);
	lineage_find_heirs(&all);
	CHECK_INT_EQ(files[0].holder, getpid());
	close(fds[0]);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_thread_stands_for_its_process),
	CHECK_TEST(it_reaches_down_but_not_up),
	CHECK_TEST(a_reused_pid_is_another_process),
	CHECK_TEST(an_heir_has_a_descriptor_that_it_did_not_open),
};
CHECK_MAIN(tests)
