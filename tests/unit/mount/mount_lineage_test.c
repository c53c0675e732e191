/* Threads, ancestors, reused pids, inherited descriptors and mappings, as the real /proc shows them. */
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "mount/fence/lineage.h"
#include "tests/lib/check.h"

static struct lineage_file files[2];
static struct lineage all;
static size_t count;
static struct stat st;
static pid_t blocker; /* of an earlier search */

static void forget(void)
{
	lineage_release(&all);
}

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

static void search(void)
{
	forget();
	all = (struct lineage){.device = st.st_dev, .files = files, .count = count};
	files[0].holder = 0;
	if (blocker)
		buf_add(&all.skipped, &blocker, sizeof(blocker));
	lineage_search(&all);
}

static void lose(uint64_t opener, uint64_t locker)
{
	files[0] = (struct lineage_file){st.st_ino, opener, locker, .lost = true};
	count = 1;
	search();
}

static bool is_fenced(pid_t thread)
{
	struct lineage_verdict v = {0};

	lineage_judge(&all, thread, &v);
	CHECK_INT_EQ(v.state, LINEAGE_KNOWN);
	return lineage_fences(&all, &v);
}

static pid_t start_child(void)
{
	pid_t child = fork();

	if (child == 0)
		_exit(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 ? pause() : 1);
	CHECK_TRUE(child > 0);
	return child;
}

static void end_child(pid_t child)
{
	CHECK_OK(kill(child, SIGKILL));
	CHECK_INT_EQ(waitpid(child, NULL, 0), child);
}

static void *lock_and_call(void *result)
{
	lose(0, id_of(gettid()));
	*(bool *)result = is_fenced(gettid());
	return NULL;
}

static void a_thread_stands_for_its_process(void)
{
	bool result = false;
	pthread_t thread;

	CHECK_OK(pthread_create(&thread, NULL, lock_and_call, &result));
	CHECK_OK(pthread_join(thread, NULL));
	CHECK_TRUE(result && is_fenced(getpid()));
	CHECK_INT_EQ(lineage_pid(files[0].holder), getpid());
}

static void it_reaches_down_but_not_up_until_it_is_lifted(void)
{
	pid_t earlier = start_child(), later;

	lose(id_of(getpid()), 0);
	later = start_child();
	CHECK_TRUE(is_fenced(earlier) && is_fenced(later));
	CHECK_FALSE(is_fenced(getppid()));
	files[0].lifted = true;
	lineage_weigh(&all);
	CHECK_FALSE(is_fenced(earlier) || is_fenced(later));
	end_child(earlier);
	end_child(later);
}

static void a_reused_pid_is_another_process(void)
{
	struct lineage_verdict v = {0};

	lose(namesake(), namesake());
	CHECK_FALSE(is_fenced(getpid()));
	CHECK_U64_EQ(files[0].holder, 0);
	lose(id_of(getpid()), 0);
	lineage_judge(&all, getpid(), &v);
	v.ancestor = 0;
	lineage_judge(&all, getpid(), &v);
	CHECK_FALSE(lineage_fences(&all, &v)); /* it has used the verdict again */
	v.start_ticks--;
	lineage_judge(&all, getpid(), &v);
	CHECK_TRUE(lineage_fences(&all, &v));
}

static void the_end_of_a_holder_outdates_the_search(void)
{
	struct lineage_verdict v = {0};
	pid_t holder = start_child();

	lose(id_of(holder), 0);
	CHECK_FALSE(is_fenced(getpid()));
	end_child(holder);
	lineage_judge(&all, getpid(), &v);
	CHECK_INT_EQ(v.state, LINEAGE_OUTDATED);
	files[0].lifted = true;
	lineage_judge(&all, holder, &v);
	CHECK_INT_EQ(v.state, LINEAGE_UNKNOWN);
	CHECK_TRUE(lineage_fences(&all, &v));
}

static void an_heir_has_a_descriptor_that_it_did_not_open(void)
{
	int fds[2];

	CHECK_OK(pipe(fds));
	CHECK_OK(fstat(fds[0], &st));
	lose(namesake(), 0);
	CHECK_TRUE(is_fenced(getpid()));
	CHECK_INT_EQ(lineage_pid(files[0].holder), getpid());
	blocker = getpid();
	lose(0, 0);
	blocker = 0;
	CHECK_TRUE(is_fenced(getpid()));
	files[count++] = (struct lineage_file){.ino = st.st_ino, .opener = id_of(getpid())};
	search();
	CHECK_TRUE(is_fenced(getpid())); /* it has two, and opened one */
	close(fds[1]);
	search();
	CHECK_FALSE(is_fenced(getpid()));
	files[1].closed = true;
	search();
	CHECK_TRUE(is_fenced(getpid()));
	close(fds[0]);
}

static void a_file_that_an_heir_shares_with_its_opener_fences_nobody(void)
{
	pid_t heir, later;
	int fds[2];

	CHECK_OK(pipe(fds));
	CHECK_OK(fstat(fds[0], &st));
	heir = start_child();
	close(fds[1]);
	lose(namesake(), 0);
	files[count++] = (struct lineage_file){.ino = st.st_ino, .opener = id_of(getpid())};
	search();
	later = start_child();
	CHECK_TRUE(is_fenced(heir));
	CHECK_FALSE(is_fenced(later));
	end_child(heir);
	end_child(later);
	close(fds[0]);
}

/* Returns the descriptor that makes this process an heir. */
static int become_heir(void)
{
	int fd = memfd_create("lock", 0);

	CHECK_OK(fstat(fd, &st));
	lose(namesake(), 0);
	return fd;
}

static void an_heir_that_hands_its_file_on_outdates_the_search(void)
{
	struct lineage_verdict v = {0};
	int fd = become_heir();
	pid_t later = start_child();

	close(fd);
	lineage_judge(&all, later, &v);
	CHECK_INT_EQ(v.state, LINEAGE_OUTDATED);
	search();
	CHECK_TRUE(is_fenced(later));
	CHECK_INT_EQ(lineage_pid(files[0].holder), later);
	end_child(later);
}

static void an_heir_that_reuses_the_number_outdates_the_search(void)
{
	struct lineage_verdict v = {0};
	int fd = become_heir();
	pid_t later = start_child();

	CHECK_INT_EQ(dup2(STDERR_FILENO, fd), fd);
	lineage_judge(&all, later, &v);
	CHECK_INT_EQ(v.state, LINEAGE_OUTDATED);
	end_child(later);
	close(fd);
}

static void a_process_with_the_pid_of_an_heir_gives_nothing(void)
{
	struct lineage_verdict v = {0};
	int fd = become_heir();

	all.second = 0; /* so the search has seen a namesake */
	lineage_judge(&all, getpid(), &v);
	CHECK_INT_EQ(v.giver, 0);
	CHECK_INT_EQ(v.state, LINEAGE_OUTDATED);
	close(fd);
}

static int risk_with_opener(uint64_t opener)
{
	files[1] = (struct lineage_file){.ino = st.st_ino, .opener = opener, .maps = true};
	count = 2;
	search();
	return (int)lineage_risk(&all, st.st_ino);
}

static void pages_are_at_risk_from_fenced_users(void)
{
	pid_t other = start_child();
	int fd = memfd_create("pages", 0);
	void *page;

	CHECK_OK(fstat(fd, &st));
	lose(id_of(other), 0);
	CHECK_INT_EQ(risk_with_opener(id_of(getpid())), LINEAGE_SAFE);
	CHECK_INT_EQ(risk_with_opener(namesake()), LINEAGE_SAFE); /* a free process has it */
	CHECK_INT_EQ(risk_with_opener(id_of(other)), LINEAGE_OPEN);
	CHECK_INT_EQ(risk_with_opener(0), LINEAGE_UNSEEN);
	lose(id_of(getpid()), 0);
	CHECK_INT_EQ(risk_with_opener(id_of(getppid())), LINEAGE_OPEN);
	page = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	close(fd);
	CHECK_INT_EQ(risk_with_opener(id_of(getppid())), LINEAGE_MAPPED);
	blocker = getpid();
	CHECK_INT_EQ(risk_with_opener(id_of(getpid())), LINEAGE_UNSEEN);
	blocker = 0;
	files[0].lifted = true;
	lineage_weigh(&all);
	CHECK_INT_EQ(lineage_risk(&all, st.st_ino), LINEAGE_SAFE);
	CHECK_OK(munmap(page, 1));
	lose(id_of(other), 0);
	CHECK_INT_EQ(risk_with_opener(namesake()), LINEAGE_UNSEEN); /* its user may be in munmap */
	end_child(other);
}

#define TEST(fn) CHECK_TEST_WITH(NULL, forget, fn)
static const struct check_test tests[] = {
	TEST(a_thread_stands_for_its_process),
	TEST(it_reaches_down_but_not_up_until_it_is_lifted),
	TEST(a_reused_pid_is_another_process),
	TEST(the_end_of_a_holder_outdates_the_search),
	TEST(an_heir_has_a_descriptor_that_it_did_not_open),
	TEST(a_file_that_an_heir_shares_with_its_opener_fences_nobody),
	TEST(an_heir_that_hands_its_file_on_outdates_the_search),
	TEST(an_heir_that_reuses_the_number_outdates_the_search),
	TEST(a_process_with_the_pid_of_an_heir_gives_nothing),
	TEST(pages_are_at_risk_from_fenced_users),
};
CHECK_MAIN(tests)
