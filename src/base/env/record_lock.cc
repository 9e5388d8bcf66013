#include "base/env/record_lock.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

namespace mainstay {

StatusOr<bool> HasRecordLock(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    return ErrnoStatus("open " + path, errno);
  }
  struct flock whole{};
  whole.l_type = F_WRLCK;
  const int error = ::fcntl(fd, F_GETLK, &whole) == 0 ? 0 : errno;
  ::close(fd);
  if (error != 0) {
    return ErrnoStatus("test the lock of " + path, error);
  }
  return whole.l_type != F_UNLCK;
}

}  // namespace mainstay
