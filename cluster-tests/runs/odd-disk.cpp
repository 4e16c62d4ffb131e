// A library for LD_PRELOAD that gives every disk the habit named in ODD_DISK.
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#define NEXT(name) reinterpret_cast<decltype(&name)>(dlsym(RTLD_NEXT, #name))

namespace {

bool Has(const char* habit) { return strcmp(getenv("ODD_DISK"), habit) == 0; }

int Fail(int error) {
  errno = error;
  return -1;
}

// The path of the descriptor if it contains the text, otherwise null.
const char* PathWith(int descriptor, const char* text) {
  thread_local char path[4096];
  char link[64];
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  const ssize_t length = readlink(link, path, sizeof path - 1);
  path[length < 0 ? 0 : length] = '\0';
  return strstr(path, text) == nullptr ? nullptr : path;
}

bool is_gone = false;

}  // namespace

extern "C" {

int statfs64(const char* path, struct statfs64* found) noexcept {
  const int result = NEXT(statfs64)(path, found);
  if (Has("no-sizes")) found->f_blocks = found->f_bfree = found->f_bavail = 0;
  if (Has("virtiofs")) {
    found->f_bsize = 1 << 20;
    found->f_bavail = (56 << 20) / found->f_frsize;
  }
  return result;
}

int fsync(int descriptor) {
  struct stat status;
  const bool is_folder = fstat(descriptor, &status) == 0 && S_ISDIR(status.st_mode);
  return Has("share") && is_folder ? Fail(EINVAL) : NEXT(fsync)(descriptor);
}

int chmod(const char* path, mode_t mode) noexcept {
  return Has("share") ? Fail(EPERM) : NEXT(chmod)(path, mode);
}

int fchmod(int descriptor, mode_t mode) noexcept {
  return Has("share") ? Fail(EPERM) : NEXT(fchmod)(descriptor, mode);
}

ssize_t pwrite64(int descriptor, const void* bytes, size_t size, off64_t offset) {
  if (PathWith(descriptor, ".safetensors.part") || PathWith(descriptor, ".gguf.part")) {
    if (Has("quota")) return Fail(EDQUOT);
    if (Has("fat32")) return Fail(EFBIG);
    is_gone = Has("gone");
    if (is_gone) return Fail(ENOTCONN);
  }
  return NEXT(pwrite64)(descriptor, bytes, size, offset);
}

int unlink(const char* path) noexcept {
  return is_gone && strstr(path, "/.quantd/") ? Fail(ENOTCONN) : NEXT(unlink)(path);
}

void* mmap(void* at, size_t size, int protection, int flags, int descriptor, off_t offset) noexcept {
  const bool is_shared = (flags & MAP_SHARED) != 0;
  const char* const weights = is_shared ? PathWith(descriptor, ".safetensors") : nullptr;
  if (weights && Has("share")) {
    errno = ENODEV;
    return MAP_FAILED;
  }
  if (weights && Has("truncated") && truncate(weights, 0) != 0) abort();
  return NEXT(mmap)(at, size, protection, flags, descriptor, offset);
}

void* mmap64(void* at, size_t size, int protection, int flags, int descriptor,
             off64_t offset) noexcept {
  return mmap(at, size, protection, flags, descriptor, offset);
}

}  // extern "C"
