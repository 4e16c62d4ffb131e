// Everything that differs between operating systems. posix.cpp implements it for Linux and macOS,
// and windows.cpp for Windows.
//
// Paths are UTF-8. A descriptor is one of Node's. An error is a positive number that Node can name:
// errno, or libuv's code on Windows. 0 means success.
#ifndef QUANTD_SYSTEM_SYSTEM_H_
#define QUANTD_SYSTEM_SYSTEM_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd::os {

extern const int kInvalidArgument;  // EINVAL
extern const int kIsDirectory;      // EISDIR
extern const int kNoData;           // ENODATA

// ---- files ----

enum class FileKind { kRegular, kDirectory, kOther };

struct FileId {
  uint64_t device = 0;
  uint64_t index = 0;
  bool operator==(const FileId&) const = default;
};

struct FileStatus {
  FileKind kind = FileKind::kOther;
  FileId id;
  uint64_t size = 0;
};

// A file that is open for reading. Others may still write, rename or delete it.
class File {
 public:
  File() = default;
  ~File();
  File(const File&) = delete;
  File& operator=(const File&) = delete;

  // Call once. Never waits for the writer of a pipe. On every system, /dev/fd/N is descriptor N.
  int Open(const char* path);
  int Stat(FileStatus& status) const;
  // `count` is 0 at the end of the file.
  int Read(uint64_t offset, void* into, uint32_t size, size_t& count) const;
  // `offset` is a multiple of MapAlignment(). The mapping outlives this object.
  int Map(uint64_t offset, size_t size, void*& memory) const;
  // Hints for the page cache.
  void AdviseSequential() const;
  void Prefetch(uint64_t offset, uint32_t size) const;

 private:
  intptr_t handle_ = -1;
};

// Takes an exclusive lock that lasts until the file is closed, and leaves its contents readable.
// Returns the C library's EAGAIN, as in os.constants.errno, if somebody else has it.
int LockFile(int descriptor);
// Keeps unwritten ranges from taking disk space. Only Windows needs to be asked.
int MakeSparse(int descriptor);
// The descriptor of a new, unnamed file in memory, or -1 if the system has none.
int OpenMemoryFile();

// ---- memory ----

size_t MapAlignment();
// Both return writable, page-aligned memory, or null. On a file system without shared mappings,
// writes do not reach the file.
void* MapZeros(size_t size);
void* MapDescriptor(int descriptor, size_t size);
void Unmap(void* memory, size_t size);
// Hints. The first needs a page-aligned address.
void PrefetchMapped(void* memory, size_t size);
void AdviseHugePages(void* memory, size_t size);

// ---- libraries ----

// Loads a shared library for good, or returns null. Windows looks for a bare name only in System32.
void* OpenLibrary(const char* name);
// Null if the library has no such function.
void* FindFunction(void* library, const char* name);

// ---- threads and the CPU ----

enum class Priority {
  kCompute,
  // For a thread that works briefly between waits, and that all others ultimately wait for.
  kReader,
};

// Lets interactive programs run before the calling thread, without confining it to slow cores.
void LowerPriority(Priority priority);
// The calling thread's CPU time. On Windows it advances in steps of about 16 ms.
double ThreadCpuSeconds();

#if defined(__x86_64__)
// Asks the system to save AMX tiles on context switches, and returns whether it will.
bool RequestAmx();
#else
struct ArmFeatures {
  bool crc32;
  bool dot_product;
  bool i8mm;
};
ArmFeatures DetectArmFeatures();
#endif

// OpenSSL's SHA256_Update, or null if the running program does not export it. Node does.
using OpenSslUpdate = int (*)(void* context, const void* data, size_t size);
OpenSslUpdate FindOpenSslSha256();

// Gives the system the freed memory that glibc keeps. Other allocators do so by themselves.
void ReleaseFreeMemory();

// ---- what Node cannot do on Windows; elsewhere only macOS's IsLocalDrive does anything ----

// Prevents idle sleep until the same thread passes false, or ends.
void KeepAwake(bool awake);
// Gives only this user and SYSTEM access to a directory and to what inherits from it. Fails with
// EPERM if another user owns it, because an owner can always grant itself access again.
int RestrictToOwner(const char* path);
// Both are false if it is unknown.
bool IsLocalDrive(const char* path);
bool IsOnBattery();

}  // namespace quantd::os

#endif
