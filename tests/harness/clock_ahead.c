// Puts the wall clock of a process ten minutes ahead while the file is there that CLOCK_AHEAD_FILE names. Loaded with LD_PRELOAD;
// libfaketime hangs in a program with jemalloc.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    const char *file = getenv("CLOCK_AHEAD_FILE");
    if (clock == CLOCK_REALTIME && file && access(file, F_OK) == 0) {
        now->tv_sec += 600;
    }
    return result;
}
