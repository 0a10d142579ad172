// Puts the wall clock of a process ahead by as many seconds as the file that CLOCK_AHEAD_FILE names has bytes. Loaded with
// LD_PRELOAD; libfaketime hangs in a program with jemalloc.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    const char *file = getenv("CLOCK_AHEAD_FILE");
    struct stat found;
    if (clock == CLOCK_REALTIME && file && stat(file, &found) == 0) {
        now->tv_sec += found.st_size;
    }
    return result;
}
