/* An example for libpaxfs: moves money between two accounts. Each is a file that holds a number.
 *
 *     cc -o bank bank.c $(pkg-config --cflags --libs paxfs)
 *     mkdir /mnt/bank; echo 100 >/mnt/bank/ann; echo 0 >/mnt/bank/bob
 *     ./bank /mnt/bank ann bob 30
 *
 * Any number of these may run at once, on any machines, and die at any moment: the sum stays.
 */
#include <fcntl.h>
#include <limits.h>
#include <paxfs.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define RETRIES 100

enum { BAD_ACCOUNT = 1, NO_FUNDS };

struct transfer {
	const char *from, *to;
	long amount;
};

static long parse(const char *text) /* negative: it is no amount */
{
	char *end;
	long n = strtol(text, &end, 10);

	return end > text && (*end == '\0' || *end == '\n') && n <= LONG_MAX / 2 ? n : -1;
}

static int add(int dirfd, const char *account, long amount)
{
	int rc = 0, fd = openat(dirfd, account, O_RDWR | O_CLOEXEC);
	char text[32] = "";
	long balance;

	if (fd < 0)
		return BAD_ACCOUNT;
	balance = pread(fd, text, sizeof(text) - 1, 0) > 0 ? parse(text) : -1;
	if (balance >= 0 && balance + amount < 0)
		rc = NO_FUNDS;
	else if (balance < 0 || ftruncate(fd, 0) != 0 || dprintf(fd, "%ld\n", balance + amount) < 0)
		rc = BAD_ACCOUNT;
	return close(fd) == 0 ? rc : BAD_ACCOUNT;
}

/* It may run several times, so it prints nothing. If the second step fails, the first is undone. */
static int transfer(int dirfd, void *arg)
{
	const struct transfer *t = arg;
	int rc = add(dirfd, t->to, t->amount);

	return rc ? rc : add(dirfd, t->from, -t->amount);
}

int main(int argc, char **argv)
{
	struct transfer t = {.amount = argc == 5 ? parse(argv[4]) : -1};
	int rc;

	if (t.amount < 0) {
		fputs("usage: bank DIR FROM TO AMOUNT\n", stderr);
		return 2;
	}
	t.from = argv[2];
	t.to = argv[3];
	rc = paxfs_run(argv[1], RETRIES, transfer, &t);
	if (rc == NO_FUNDS)
		fprintf(stderr, "bank: %s has less than %ld\n", t.from, t.amount);
	else if (rc == BAD_ACCOUNT)
		fprintf(stderr, "bank: cannot update %s or %s\n", t.from, t.to);
	else if (rc)
		fprintf(stderr, "bank: %s: %s\n", argv[1], paxfs_strerror(rc));
	return rc == -PAXFS_EUNKNOWN ? 3 : rc != 0; /* after 3, look before you repeat it */
}
