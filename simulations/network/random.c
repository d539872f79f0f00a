// Replaces the randomness of the system, so that a process repeats its run. Keys, ids, pauses and the order
// of tasks then depend on RANDOM_SEED only. All threads get the same sequence.
//
// Rust's standard library and its crates get all randomness from these functions.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/types.h>

static __thread uint64_t state;

// SplitMix64.
static uint64_t next(void) {
  if (state == 0) state = strtoull(getenv("RANDOM_SEED"), NULL, 10) + 1;
  state += 0x9e3779b97f4a7c15;
  uint64_t bits = state;
  bits = (bits ^ (bits >> 30)) * 0xbf58476d1ce4e5b9;
  bits = (bits ^ (bits >> 27)) * 0x94d049bb133111eb;
  return bits ^ (bits >> 31);
}

ssize_t getrandom(void *buffer, size_t length, unsigned int flags) {
  (void)flags;
  for (size_t index = 0; index < length; index++) ((uint8_t *)buffer)[index] = (uint8_t)next();
  return (ssize_t)length;
}

int getentropy(void *buffer, size_t length) {
  getrandom(buffer, length, 0);
  return 0;
}

// The TLS library asks the kernel directly.
long syscall(long number, ...) {
  static long (*original)(long, ...);
  long arguments[6];
  va_list list;
  va_start(list, number);
  for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
  va_end(list);
  if (number == SYS_getrandom) return getrandom((void *)arguments[0], (size_t)arguments[1], 0);
  if (!original) original = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
  return original(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}
