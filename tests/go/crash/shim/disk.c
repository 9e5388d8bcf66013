// This library is preloaded into a member to make its disk slow or full at run time. DISK_FAULTS names a file that
// the test writes. The file holds two 32-bit numbers: the extra milliseconds for each sync, and whether the disk is
// full. On a full disk, existing blocks can be overwritten but no file can grow.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

struct faults {
  volatile int32_t sync_delay_ms;
  volatile int32_t full;
};
static struct faults none;
static struct faults *now = &none;

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("DISK_FAULTS");
  const int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (fd < 0) return;
  void *page = mmap(NULL, sizeof none, PROT_READ, MAP_SHARED, fd, 0);
  if (page != MAP_FAILED) now = page;
  close(fd);
}

static int grows(int fd, off_t end) {
  struct stat is;
  return now->full && fstat(fd, &is) == 0 && S_ISREG(is.st_mode) && end > is.st_size;
}

static void wait_for_disk(void) {
  const int32_t ms = now->sync_delay_ms;
  const struct timespec span = {ms / 1000, ms % 1000 * 1000000L};
  if (ms > 0) nanosleep(&span, NULL);
}

int fdatasync(int fd) {
  wait_for_disk();
  return REAL(fdatasync)(fd);
}

int fsync(int fd) {
  wait_for_disk();
  return REAL(fsync)(fd);
}

ssize_t write(int fd, const void *bytes, size_t n) {
  // Descriptors 1 and 2 are the server log, which is exempt.
  if (now->full && fd > 2 && grows(fd, lseek(fd, 0, SEEK_CUR) + (off_t)n)) {
    errno = ENOSPC;
    return -1;
  }
  return REAL(write)(fd, bytes, n);
}

ssize_t pwrite(int fd, const void *bytes, size_t n, off_t at) {
  if (grows(fd, at + (off_t)n)) {
    errno = ENOSPC;
    return -1;
  }
  return REAL(pwrite)(fd, bytes, n, at);
}

ssize_t pwrite64(int fd, const void *bytes, size_t n, off64_t at) { return pwrite(fd, bytes, n, at); }

int fallocate(int fd, int mode, off_t at, off_t n) {
  if (now->full) {
    errno = ENOSPC;
    return -1;
  }
  return REAL(fallocate)(fd, mode, at, n);
}

int posix_fallocate(int fd, off_t at, off_t n) { return now->full ? ENOSPC : REAL(posix_fallocate)(fd, at, n); }
