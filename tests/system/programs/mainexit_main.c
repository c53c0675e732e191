/* mainexit FIFO FILE: the main thread exits. Another one waits for FIFO, and then creates FILE. */
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>

static void *work(void *arg)
{
	char **argv = arg;
	int fifo = open(argv[1], O_RDONLY);
	int file = fifo < 0 ? -1 : creat(argv[2], 0644);

	exit(file < 0);
}

int main(int argc, char **argv)
{
	pthread_t thread;

	if (argc != 3 || pthread_create(&thread, nullptr, work, argv) != 0)
		return 2;
	pthread_exit(nullptr);
}
