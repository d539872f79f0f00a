// cpu-time FILE COMMAND…: runs a command, and writes the seconds of CPU time that it took to a file.
//
// The shell's `time` counts only processes that their parents wait for. That leaves out browsers and containers.
// So this program asks Linux for a counter that every descendant inherits. On other systems, and where only root
// may have such a counter, it counts what `time` counts.

#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#ifdef __linux__
#include <linux/perf_event.h>
#include <sys/syscall.h>

static int open_counter(void) {
  // The task clock includes time in the kernel, whatever the exclusion says. Without it, only root gets a counter.
  struct perf_event_attr clock = {
      .size = sizeof clock, .type = PERF_TYPE_SOFTWARE, .config = PERF_COUNT_SW_TASK_CLOCK, .inherit = 1,
      .exclude_kernel = 1};
  return syscall(SYS_perf_event_open, &clock, 0, -1, -1, PERF_FLAG_FD_CLOEXEC);
}
#else
static int open_counter(void) { return -1; }
#endif

static double seconds(struct timeval time) { return time.tv_sec + time.tv_usec / 1e6; }

static double cpu_seconds(int counter) {
  uint64_t nanoseconds;
  if (read(counter, &nanoseconds, sizeof nanoseconds) == sizeof nanoseconds) return nanoseconds / 1e9;
  struct rusage usage;
  getrusage(RUSAGE_CHILDREN, &usage);
  return seconds(usage.ru_utime) + seconds(usage.ru_stime);
}

int main(int count, char **arguments) {
  if (count < 3) {
    fputs("usage: cpu-time FILE COMMAND…\n", stderr);
    return 2;
  }
  int counter = open_counter(), status;
  pid_t child = fork();
  if (child == 0) execvp(arguments[2], arguments + 2);
  if (child <= 0 || waitpid(child, &status, 0) < 0) {
    perror(arguments[2]);
    return 1;
  }
  FILE *file = fopen(arguments[1], "w");
  if (!file || fprintf(file, "%.0f\n", cpu_seconds(counter)) < 0 || fclose(file) != 0) {
    perror(arguments[1]);
    return 1;
  }
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
