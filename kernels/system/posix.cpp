// Implements system.h for Linux and macOS.
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#if defined(__APPLE__)
#include <dlfcn.h>
#include <pthread.h>
#include <sys/mount.h>
#include <sys/sysctl.h>
#else
#include <sys/auxv.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#endif

#include "system/system.h"

#if !defined(__APPLE__)
// Calling dlsym instead would require glibc 2.34.
extern "C" [[gnu::weak, gnu::visibility("default")]] int SHA256_Update(void*, const void*, size_t);
#endif

namespace quantd::os {
namespace {

// Below the event loop and everything interactive, above idle-priority work.
int Niceness(Priority priority) { return priority == Priority::kReader ? 5 : 10; }

void* MapWritable(size_t size, int flags, int descriptor) {
  void* const memory = mmap(nullptr, size, PROT_READ | PROT_WRITE, flags, descriptor, 0);
  return memory == MAP_FAILED ? nullptr : memory;
}

}  // namespace

const int kInvalidArgument = EINVAL;
const int kIsDirectory = EISDIR;
const int kNoData = ENODATA;

File::~File() {
  if (handle_ >= 0) close(handle_);
}

int File::Open(const char* path) {
  handle_ = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  return handle_ < 0 ? errno : 0;
}

int File::Stat(FileStatus& status) const {
  struct stat info;
  if (fstat(handle_, &info) != 0) return errno;
  status = {FileKind::kOther,
            {static_cast<uint64_t>(info.st_dev), info.st_ino},
            static_cast<uint64_t>(info.st_size)};
  if (S_ISREG(info.st_mode)) status.kind = FileKind::kRegular;
  if (S_ISDIR(info.st_mode)) status.kind = FileKind::kDirectory;
  return 0;
}

int File::Read(uint64_t offset, void* into, uint32_t size, size_t& count) const {
  for (;;) {
    const ssize_t result = pread(handle_, into, size, static_cast<off_t>(offset));
    if (result >= 0) {
      count = static_cast<size_t>(result);
      return 0;
    }
    if (errno != EINTR) return errno;
  }
}

int File::Map(uint64_t offset, size_t size, void*& memory) const {
  memory = mmap(nullptr, size, PROT_READ, MAP_SHARED, handle_, static_cast<off_t>(offset));
  return memory == MAP_FAILED ? errno : 0;
}

int LockFile(int descriptor) { return flock(descriptor, LOCK_EX | LOCK_NB) == 0 ? 0 : errno; }

int MakeSparse(int) { return 0; }

size_t MapAlignment() { return static_cast<size_t>(sysconf(_SC_PAGESIZE)); }

void* MapZeros(size_t size) { return MapWritable(size, MAP_PRIVATE | MAP_ANONYMOUS, -1); }

void* MapDescriptor(int descriptor, size_t size) {
  return MapWritable(size, MAP_SHARED, descriptor);
}

void Unmap(void* memory, size_t size) { munmap(memory, size); }

// Not MADV_SEQUENTIAL: such pages are evicted first, and each micro-batch needs them again.
void PrefetchMapped(void* memory, size_t size) { madvise(memory, size, MADV_WILLNEED); }

double ThreadCpuSeconds() {
  timespec now;
  if (clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now) != 0) return 0;
  return static_cast<double>(now.tv_sec) + 1e-9 * static_cast<double>(now.tv_nsec);
}

OpenSslUpdate FindOpenSslSha256() {
#if defined(__APPLE__)
  return reinterpret_cast<OpenSslUpdate>(dlsym(RTLD_DEFAULT, "SHA256_Update"));
#else
  return SHA256_Update;
#endif
}

void KeepAwake(bool) {}
int RestrictToOwner(const char*) { return 0; }
bool IsOnBattery() { return false; }

#if defined(__APPLE__)

bool IsLocalDrive(const char* path) {
  struct statfs volume;
  return statfs(path, &volume) == 0 && (volume.f_flags & MNT_LOCAL) != 0;
}

// Read-ahead is on by default.
void File::AdviseSequential() const {}

void File::Prefetch(uint64_t offset, uint32_t size) const {
  radvisory range = {static_cast<off_t>(offset), static_cast<int>(size)};
  fcntl(handle_, F_RDADVISE, &range);
}

int OpenMemoryFile() { return -1; }

void AdviseHugePages(void*, size_t) {}

// The utility and background classes prefer efficiency cores and throttle I/O, so this lowers the
// priority within a higher class.
void LowerPriority(Priority priority) {
  pthread_set_qos_class_self_np(QOS_CLASS_USER_INITIATED, -Niceness(priority));
}

#if defined(__x86_64__)
bool RequestAmx() { return false; }
#else
ArmFeatures DetectArmFeatures() {
  int i8mm = 0;
  size_t size = sizeof i8mm;
  sysctlbyname("hw.optional.arm.FEAT_I8MM", &i8mm, &size, nullptr, 0);
  // The M1 already has the others.
  return {.sha2 = true, .crc32 = true, .dot_product = true, .i8mm = i8mm != 0};
}
#endif

#else  // Linux

bool IsLocalDrive(const char*) { return false; }

void File::AdviseSequential() const { posix_fadvise(handle_, 0, 0, POSIX_FADV_SEQUENTIAL); }

void File::Prefetch(uint64_t offset, uint32_t size) const {
  posix_fadvise(handle_, static_cast<off_t>(offset), size, POSIX_FADV_WILLNEED);
}

int OpenMemoryFile() {
  // Older C libraries have neither the function nor its MFD_CLOEXEC.
  constexpr unsigned kCloseOnExec = 1;
  return static_cast<int>(syscall(SYS_memfd_create, "quantd", kCloseOnExec));
}

// Saves page faults and TLB misses.
void AdviseHugePages(void* memory, size_t size) {
  constexpr uintptr_t kPage = 2 << 20;
  const auto start = reinterpret_cast<uintptr_t>(memory);
  const uintptr_t begin = (start + kPage - 1) / kPage * kPage;
  const uintptr_t end = (start + size) / kPage * kPage;
  if (begin < end) madvise(reinterpret_cast<void*>(begin), end - begin, MADV_HUGEPAGE);
}

// On Linux, niceness belongs to a thread.
void LowerPriority(Priority priority) {
  setpriority(PRIO_PROCESS, static_cast<id_t>(syscall(SYS_gettid)), Niceness(priority));
}

#if defined(__x86_64__)
bool RequestAmx() {
  constexpr int kRequestPermission = 0x1023;
  constexpr int kTileData = 18;
  return syscall(SYS_arch_prctl, kRequestPermission, kTileData) == 0;
}
#else
ArmFeatures DetectArmFeatures() {
  const auto has = [](unsigned long word, int bit) { return (getauxval(word) >> bit & 1) != 0; };
  return {.sha2 = has(AT_HWCAP, 6),
          .crc32 = has(AT_HWCAP, 7),
          .dot_product = has(AT_HWCAP, 20),
          .i8mm = has(AT_HWCAP2, 13)};
}
#endif

#endif

}  // namespace quantd::os
