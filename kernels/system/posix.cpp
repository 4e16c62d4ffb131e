// Implements system.h for Linux and macOS.
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#if defined(__APPLE__)
#include <pthread.h>
#include <sys/mount.h>
#include <sys/sysctl.h>
#else
#include <malloc.h>
#include <sys/auxv.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#endif

#include "system/system.h"

#if !defined(__APPLE__)
extern "C" [[gnu::weak, gnu::visibility("default")]] int SHA256_Update(void*, const void*, size_t);
#endif

namespace quantd::os {
namespace {

// Below the event loop and everything interactive, above idle-priority work.
int Niceness(Priority priority) { return priority == Priority::kReader ? 5 : 10; }

#if defined(__APPLE__)

constexpr size_t kAdviceBytes = 1 << 30;

// V8 handles this signal here.
void ReportBusErrors() {}

#else

// Linux shortens each request to the device's read-ahead, which is 128 KiB by default.
constexpr size_t kAdviceBytes = 128 << 10;

const char* ParseHex(const char* text, uintptr_t& value) {
  for (value = 0; (*text >= '0' && *text <= '9') || (*text >= 'a' && *text <= 'f'); ++text) {
    value = 16 * value + static_cast<uintptr_t>(*text <= '9' ? *text - '0' : *text - 'a' + 10);
  }
  return text;
}

// The path in a line of /proc/self/maps, if that mapping contains the address.
const char* PathAt(const char* line, uintptr_t address) {
  uintptr_t begin = 0;
  uintptr_t end = 0;
  const char* const dash = ParseHex(line, begin);
  if (*dash != '-') return nullptr;
  ParseHex(dash + 1, end);
  return begin <= address && address < end ? strchr(line, '/') : nullptr;
}

// Uses only async-signal-safe calls. cli/client/crash-reason.ts reads the line.
void PrintMappedPath(uintptr_t address) {
  constexpr char kPrefix[] = "quantd: SIGBUS while reading ";
  const int maps = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
  char line[4200];
  for (size_t length = 0; length < sizeof line - 1 && read(maps, line + length, 1) == 1;) {
    if (line[length++] != '\n') continue;
    line[length] = '\0';
    length = 0;
    const char* const path = PathAt(line, address);
    if (path == nullptr) continue;
    if (write(STDERR_FILENO, kPrefix, sizeof kPrefix - 1) > 0) {
      [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, path, strlen(path));
    }
    return;
  }
}

void OnBusError(int number, siginfo_t* info, void*) {
  // All threads may touch the lost pages at once. The first reports it, and ends the process.
  static bool is_reported = false;
  while (__atomic_test_and_set(&is_reported, __ATOMIC_SEQ_CST)) pause();
  PrintMappedPath(reinterpret_cast<uintptr_t>(info->si_addr));
  signal(number, SIG_DFL);
  raise(number);
}

// Touching a page whose file was truncated, or whose disk is gone, kills the process. This names
// the file first.
void ReportBusErrors() {
  struct sigaction action = {};
  action.sa_sigaction = OnBusError;
  action.sa_flags = SA_SIGINFO;
  sigaction(SIGBUS, &action, nullptr);
}

#endif

// FUSE mounts with direct I/O, such as mergerfs, allow only private mappings. Their pages come from
// the file too, until they are written to.
void* MapFile(size_t size, int protection, int descriptor, off_t offset) {
  ReportBusErrors();
  void* const memory = mmap(nullptr, size, protection, MAP_SHARED, descriptor, offset);
  if (memory != MAP_FAILED || errno != ENODEV) return memory;
  return mmap(nullptr, size, protection, MAP_PRIVATE, descriptor, offset);
}

void* OrNull(void* memory) { return memory == MAP_FAILED ? nullptr : memory; }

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
  memory = MapFile(size, PROT_READ, static_cast<int>(handle_), static_cast<off_t>(offset));
  return memory == MAP_FAILED ? errno : 0;
}

int LockFile(int descriptor) { return flock(descriptor, LOCK_EX | LOCK_NB) == 0 ? 0 : errno; }

int MakeSparse(int) { return 0; }

size_t MapAlignment() { return static_cast<size_t>(sysconf(_SC_PAGESIZE)); }

void* MapZeros(size_t size) {
  return OrNull(mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
}

void* MapDescriptor(int descriptor, size_t size) {
  return OrNull(MapFile(size, PROT_READ | PROT_WRITE, descriptor, 0));
}

void Unmap(void* memory, size_t size) { munmap(memory, size); }

// Not MADV_SEQUENTIAL: such pages are evicted first, and each micro-batch needs them again.
void PrefetchMapped(void* memory, size_t size) {
  for (size_t done = 0; done < size; done += kAdviceBytes) {
    const size_t bytes = size - done < kAdviceBytes ? size - done : kAdviceBytes;
    madvise(static_cast<char*>(memory) + done, bytes, MADV_WILLNEED);
  }
}

void* OpenLibrary(const char* name) { return dlopen(name, RTLD_NOW | RTLD_LOCAL); }

void* FindFunction(void* library, const char* name) { return dlsym(library, name); }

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

void ReleaseFreeMemory() {
#if defined(__GLIBC__)
  malloc_trim(0);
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
  return {.crc32 = true, .dot_product = true, .i8mm = i8mm != 0};
}
#endif

#else  // Linux

bool IsLocalDrive(const char*) { return false; }

void File::AdviseSequential() const { posix_fadvise(handle_, 0, 0, POSIX_FADV_SEQUENTIAL); }

void File::Prefetch(uint64_t offset, uint32_t size) const {
  for (size_t done = 0; done < size; done += kAdviceBytes) {
    const size_t bytes = size - done < kAdviceBytes ? size - done : kAdviceBytes;
    posix_fadvise(handle_, static_cast<off_t>(offset + done), static_cast<off_t>(bytes),
                  POSIX_FADV_WILLNEED);
  }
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
  return {.crc32 = has(AT_HWCAP, 7),
          .dot_product = has(AT_HWCAP, 20),
          .i8mm = has(AT_HWCAP2, 13)};
}
#endif

#endif

}  // namespace quantd::os
