// Emulates a cloud provider's network volume, as a FUSE file for a loop device. `attach` puts a file system on it.
//
//     volume IMAGE MOUNTPOINT LATENCY_US IOPS MIB_PER_S
//
// All requests share a budget of operations and bytes per second, first come, first served. Each then waits for a
// round trip. The latency is constant, unlike that of a real volume.
#define FUSE_USE_VERSION 312
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

// An idle volume saves up its budget for this many seconds.
static const double BURST_S = 0.1;

// Each request sleeps on its own thread, so there must be more of them than the loop device queues.
static const unsigned THREADS_MAX = 256;

static int image;
static double latency_s;
static double iops;
static double bytes_per_s;

// The times at which the requests so far have used up each budget.
static pthread_mutex_t budget_lock = PTHREAD_MUTEX_INITIALIZER;
static double operations_spent_at;
static double bytes_spent_at;

// Charges a request that arrives now, and returns when it is complete.
static struct timespec schedule(size_t bytes) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  double now = time.tv_sec + time.tv_nsec / 1e9;
  pthread_mutex_lock(&budget_lock);
  operations_spent_at = fmax(operations_spent_at, now - BURST_S) + 1 / iops;
  bytes_spent_at = fmax(bytes_spent_at, now - BURST_S) + bytes / bytes_per_s;
  double end = fmax(now, fmax(operations_spent_at, bytes_spent_at)) + latency_s;
  pthread_mutex_unlock(&budget_lock);
  return (struct timespec){.tv_sec = (time_t)end, .tv_nsec = (long)((end - floor(end)) * 1e9)};
}

static void sleep_until(struct timespec end) {
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
}

static void on_init(void *data, struct fuse_conn_info *connection) {
  connection->want |= FUSE_CAP_ASYNC_DIO;
  connection->max_background = THREADS_MAX;
  connection->congestion_threshold = THREADS_MAX;
}

static void on_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
  struct stat status;
  if (fstat(image, &status) != 0) fuse_reply_err(request, errno);
  else fuse_reply_attr(request, &status, INFINITY);
}

static void on_open(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
  file->direct_io = 1;
  fuse_reply_open(request, file);
}

static void on_read(fuse_req_t request, fuse_ino_t inode, size_t size, off_t at, struct fuse_file_info *file) {
  struct timespec end = schedule(size);
  char *buffer = malloc(size);
  ssize_t done = pread(image, buffer, size, at);
  int error = errno;
  sleep_until(end);
  if (done < 0) fuse_reply_err(request, error);
  else fuse_reply_buf(request, buffer, done);
  free(buffer);
}

static void on_write(fuse_req_t request, fuse_ino_t inode, const char *data, size_t size, off_t at,
                     struct fuse_file_info *file) {
  struct timespec end = schedule(size);
  ssize_t done = pwrite(image, data, size, at);
  int error = errno;
  sleep_until(end);
  if (done < 0) fuse_reply_err(request, error);
  else fuse_reply_write(request, done);
}

// Such volumes have no volatile cache.
static void on_fsync(fuse_req_t request, fuse_ino_t inode, int data_only, struct fuse_file_info *file) {
  fuse_reply_err(request, 0);
}

int main(int count, char **arguments) {
  if (count != 6) {
    fputs("usage: volume IMAGE MOUNTPOINT LATENCY_US IOPS MIB_PER_S\n", stderr);
    return 2;
  }
  image = open(arguments[1], O_RDWR);
  if (image < 0) {
    perror(arguments[1]);
    return 1;
  }
  latency_s = atof(arguments[3]) / 1e6;
  iops = atof(arguments[4]);
  bytes_per_s = atof(arguments[5]) * 1024 * 1024;
  // By default, the kernel may add 50 µs to each sleep. New threads inherit this setting.
  prctl(PR_SET_TIMERSLACK, 1000);

  struct fuse_lowlevel_ops operations = {
      .init = on_init, .getattr = on_getattr, .open = on_open, .read = on_read, .write = on_write, .fsync = on_fsync};
  struct fuse_args options = FUSE_ARGS_INIT(1, arguments);
  struct fuse_session *session = fuse_session_new(&options, &operations, sizeof operations, NULL);
  if (!session || fuse_session_mount(session, arguments[2]) != 0) return 1;
  struct fuse_loop_config *threads = fuse_loop_cfg_create();
  fuse_loop_cfg_set_max_threads(threads, THREADS_MAX);
  return fuse_session_loop_mt(session, threads);
}
