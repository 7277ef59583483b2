/* Preloaded into one process, this shifts its wall clock by SHIFT_S while the file FLAG exists. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    bool is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && is_wall && access(FLAG, F_OK) == 0) {
        time->tv_sec += SHIFT_S;
    }
    return result;
}
