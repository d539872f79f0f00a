/* Delays threads at random, as a busy machine does. `tests/run races` preloads it into every program of a step.
 * It affects only nodes, `cluster` and tests.
 *
 * Most races are a gap between announcing something and doing it. So a thread is delayed right after it has
 * told others something: woken a thread, written to a file or a socket, or renamed a file. It is also delayed
 * when it wakes up, which lets others overtake it.
 *
 * A chance alone does not fit all threads. One that logs a line a minute would never be delayed, and one that
 * writes all the time would starve. So the chance is high, and a thread spends only a share of its time in delays.
 *
 *   JITTER_MS   the longest delay, by default 100
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* One in this many calls is delayed, unless its thread has used up its share. */
#define ONE_IN 4

/* A thread earns a microsecond of delays in this many. */
#define SHARE_ONE_IN 5

/* 0 in other programs, such as compilers and browsers. */
static int64_t delay_max_us;

__attribute__((constructor)) static void configure(void) {
    char path[4096] = "";
    if (readlink("/proc/self/exe", path, sizeof path - 1) < 0) return;
    const char *name = strrchr(path, '/');
    /* Cargo ends the name of a test with a hash. */
    int is_test = strstr(path, "/debug/build/") && strchr(name, '-');
    if (strcmp(name, "/playmark") != 0 && strcmp(name, "/cluster") != 0 && !is_test) return;
    const char *setting = getenv("JITTER_MS");
    delay_max_us = 1000 * (setting ? atoi(setting) : 100);
}

static void maybe_delay(void) {
    static __thread unsigned seed;
    /* When the thread has earned all its earlier delays. */
    static __thread int64_t earned_at_us;
    if (delay_max_us <= 0) return;
    int saved_errno = errno;
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    int64_t now_us = clock.tv_sec * 1000000 + clock.tv_nsec / 1000;
    if (seed == 0) seed = clock.tv_nsec | 1;
    /* An idle thread saves up, but only for a few delays in a row. */
    int64_t savings_max_us = 2 * delay_max_us * SHARE_ONE_IN;
    if (earned_at_us < now_us - savings_max_us) earned_at_us = now_us - savings_max_us;
    if (earned_at_us < now_us && rand_r(&seed) % ONE_IN == 0) {
        int64_t delay_us = rand_r(&seed) % delay_max_us;
        earned_at_us += delay_us * SHARE_ONE_IN;
        usleep(delay_us);
    }
    errno = saved_errno;
}

/* Defines a function that calls the C library's, and may then delay. */
#define DELAY_AFTER(type, name, parameters, arguments) \
    type name parameters {                             \
        static type (*real) parameters;                \
        if (!real) real = dlsym(RTLD_NEXT, #name);     \
        type result = real arguments;                  \
        maybe_delay();                                 \
        return result;                                 \
    }

DELAY_AFTER(ssize_t, write, (int fd, const void *bytes, size_t count), (fd, bytes, count))
DELAY_AFTER(ssize_t, writev, (int fd, const struct iovec *parts, int count), (fd, parts, count))
DELAY_AFTER(ssize_t, send, (int fd, const void *bytes, size_t count, int flags), (fd, bytes, count, flags))
DELAY_AFTER(ssize_t, sendmsg, (int fd, const struct msghdr *message, int flags), (fd, message, flags))
DELAY_AFTER(int, rename, (const char *from, const char *to), (from, to))
DELAY_AFTER(int, epoll_wait, (int fd, struct epoll_event *events, int count, int timeout_ms),
            (fd, events, count, timeout_ms))

/* Rust's locks and channels wait and wake through this function. */
long syscall(long number, ...) {
    static long (*real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < 6; i++) arguments[i] = va_arg(list, long);
    va_end(list);
    long result = real(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
    if (number == SYS_futex) maybe_delay();
    return result;
}

/* Runs after the program's own destructors. Threads that are still running get time to use what those have freed. */
__attribute__((destructor)) static void delay_exit(void) {
    if (delay_max_us > 0) usleep(delay_max_us);
}
