// Implements system.h for Windows 10 and newer.
#define WIN32_LEAN_AND_MEAN
#include <windows.h>
// These need windows.h first.
#include <aclapi.h>
#include <errno.h>
#include <stdlib.h>
#include <winioctl.h>

#include <string>
#include <string_view>

#include "system/system.h"

// Node has its own C runtime, so only its libuv knows what a descriptor refers to.
extern "C" __declspec(dllimport) HANDLE uv_get_osfhandle(int descriptor);
extern "C" __declspec(dllimport) int uv_translate_sys_error(int error);

namespace quantd::os {

// From libuv's errno.h.
const int kInvalidArgument = 4071;
const int kIsDirectory = 4068;
const int kNoData = 4024;

namespace {

int TranslateError(DWORD error) {
  return error == ERROR_SUCCESS ? 0 : -uv_translate_sys_error(static_cast<int>(error));
}

int LastError() { return TranslateError(GetLastError()); }

uint64_t Join(DWORD high, DWORD low) { return uint64_t{high} << 32 | low; }
DWORD High(uint64_t number) { return static_cast<DWORD>(number >> 32); }
DWORD Low(uint64_t number) { return static_cast<DWORD>(number); }
HANDLE AsHandle(intptr_t handle) { return reinterpret_cast<HANDLE>(handle); }

// Null for a closed descriptor. Some calls take INVALID_HANDLE_VALUE to mean the page file or this
// process, and would succeed.
HANDLE HandleOf(int descriptor) {
  const HANDLE handle = uv_get_osfhandle(descriptor);
  return handle == INVALID_HANDLE_VALUE ? nullptr : handle;
}

OVERLAPPED AtOffset(uint64_t offset) {
  OVERLAPPED position = {};
  position.Offset = Low(offset);
  position.OffsetHigh = High(offset);
  return position;
}

// An absolute UTF-16 path, with the prefix that lifts the limit of 260 characters.
std::wstring WidePath(const char* path) {
  std::wstring wide(MultiByteToWideChar(CP_UTF8, 0, path, -1, nullptr, 0), 0);
  MultiByteToWideChar(CP_UTF8, 0, path, -1, wide.data(), static_cast<int>(wide.size()));
  std::wstring full(GetFullPathNameW(wide.c_str(), 0, nullptr, nullptr), 0);
  full.resize(GetFullPathNameW(wide.c_str(), Low(full.size()), full.data(), nullptr));
  if (full.starts_with(LR"(\\?\)") || full.starts_with(LR"(\\.\)")) return full;
  return full.starts_with(LR"(\\)") ? LR"(\\?\UNC)" + full.substr(1) : LR"(\\?\)" + full;
}

// Opens a file or a directory, following links.
HANDLE OpenPath(const std::wstring& path, DWORD access) {
  constexpr DWORD kSharing = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
  return CreateFileW(path.c_str(), access, kSharing, nullptr, OPEN_EXISTING,
                     FILE_FLAG_BACKUP_SEMANTICS, nullptr);
}

void* MapWritable(HANDLE file, size_t size) {
  const HANDLE mapping =
      CreateFileMappingW(file, nullptr, PAGE_READWRITE, High(size), Low(size), nullptr);
  if (mapping == nullptr) return nullptr;
  void* const memory = MapViewOfFile(mapping, FILE_MAP_WRITE, 0, 0, size);
  CloseHandle(mapping);
  return memory;
}

// Administrators own what an elevated process creates, and can read everything anyway.
int CheckOwner(HANDLE directory, PSID user) {
  PSID owner = nullptr;
  PSECURITY_DESCRIPTOR security = nullptr;
  const DWORD error = GetSecurityInfo(directory, SE_FILE_OBJECT, OWNER_SECURITY_INFORMATION, &owner,
                                      nullptr, nullptr, nullptr, &security);
  if (error != ERROR_SUCCESS) return TranslateError(error);
  const bool is_trusted =
      owner != nullptr && (EqualSid(owner, user) || IsWellKnownSid(owner, WinLocalSystemSid) ||
                           IsWellKnownSid(owner, WinBuiltinAdministratorsSid));
  LocalFree(security);
  return is_trusted ? 0 : TranslateError(ERROR_ACCESS_DENIED);
}

int SetPrivateAcl(HANDLE directory, PSID user) {
  SID system = {SID_REVISION, 1, {SECURITY_NT_AUTHORITY}, {SECURITY_LOCAL_SYSTEM_RID}};
  alignas(DWORD) char buffer[sizeof(ACL) + 2 * (sizeof(ACCESS_ALLOWED_ACE) + SECURITY_MAX_SID_SIZE)];
  const auto acl = reinterpret_cast<ACL*>(buffer);
  const auto allow = [acl](PSID account) {
    constexpr DWORD kInherited = OBJECT_INHERIT_ACE | CONTAINER_INHERIT_ACE;
    return AddAccessAllowedAceEx(acl, ACL_REVISION, kInherited, FILE_ALL_ACCESS, account);
  };
  if (!InitializeAcl(acl, sizeof buffer, ACL_REVISION) || !allow(user) || !allow(&system)) {
    return LastError();
  }
  constexpr DWORD kParts = DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;
  return TranslateError(
      SetSecurityInfo(directory, SE_FILE_OBJECT, kParts, nullptr, nullptr, acl, nullptr));
}

}  // namespace

File::~File() {
  if (AsHandle(handle_) != INVALID_HANDLE_VALUE) CloseHandle(AsHandle(handle_));
}

int File::Open(const char* path) {
  constexpr std::string_view kDescriptors = "/dev/fd/";
  HANDLE file = nullptr;
  if (std::string_view(path).starts_with(kDescriptors)) {
    const HANDLE self = GetCurrentProcess();
    const HANDLE original = HandleOf(atoi(path + kDescriptors.size()));
    if (!DuplicateHandle(self, original, self, &file, 0, FALSE, DUPLICATE_SAME_ACCESS)) {
      return LastError();
    }
  } else {
    const std::wstring wide = WidePath(path);
    file = OpenPath(wide, GENERIC_READ);
    if (file == INVALID_HANDLE_VALUE) return LastError();
  }
  handle_ = reinterpret_cast<intptr_t>(file);
  return 0;
}

int File::Stat(FileStatus& status) const {
  status = {};
  if (GetFileType(AsHandle(handle_)) != FILE_TYPE_DISK) return 0;
  BY_HANDLE_FILE_INFORMATION info;
  if (!GetFileInformationByHandle(AsHandle(handle_), &info)) return LastError();
  const bool is_directory = (info.dwFileAttributes & FILE_ATTRIBUTE_DIRECTORY) != 0;
  status.kind = is_directory ? FileKind::kDirectory : FileKind::kRegular;
  status.id = {info.dwVolumeSerialNumber, Join(info.nFileIndexHigh, info.nFileIndexLow)};
  status.size = Join(info.nFileSizeHigh, info.nFileSizeLow);
  return 0;
}

int File::Read(uint64_t offset, void* into, uint32_t size, size_t& count) const {
  OVERLAPPED position = AtOffset(offset);
  DWORD bytes = 0;
  const bool succeeded = ReadFile(AsHandle(handle_), into, size, &bytes, &position);
  count = bytes;
  return succeeded || GetLastError() == ERROR_HANDLE_EOF ? 0 : LastError();
}

int File::Map(uint64_t offset, size_t size, void*& memory) const {
  const HANDLE mapping = CreateFileMappingW(AsHandle(handle_), nullptr, PAGE_READONLY, 0, 0, nullptr);
  if (mapping == nullptr) return LastError();
  memory = MapViewOfFile(mapping, FILE_MAP_READ, High(offset), Low(offset), size);
  const int error = memory == nullptr ? LastError() : 0;
  CloseHandle(mapping);
  return error;
}

// The cache manager detects sequential reads by itself.
void File::AdviseSequential() const {}
void File::Prefetch(uint64_t, uint32_t) const {}

int LockFile(int descriptor) {
  // Nobody else can read a locked byte, so it lies far beyond the contents.
  OVERLAPPED position = AtOffset(1 << 30);
  constexpr DWORD kFlags = LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY;
  if (LockFileEx(HandleOf(descriptor), kFlags, 0, 1, 0, &position)) return 0;
  return GetLastError() == ERROR_LOCK_VIOLATION ? EAGAIN : LastError();
}

int MakeSparse(int descriptor) {
  DWORD bytes = 0;
  const bool succeeded = DeviceIoControl(HandleOf(descriptor), FSCTL_SET_SPARSE, nullptr, 0,
                                         nullptr, 0, &bytes, nullptr);
  return succeeded ? 0 : LastError();
}

int OpenMemoryFile() { return -1; }

size_t MapAlignment() {
  SYSTEM_INFO info;
  GetSystemInfo(&info);
  return info.dwAllocationGranularity;
}

void* MapZeros(size_t size) { return MapWritable(INVALID_HANDLE_VALUE, size); }

void* MapDescriptor(int descriptor, size_t size) {
  const HANDLE file = HandleOf(descriptor);
  return file == nullptr ? nullptr : MapWritable(file, size);
}

void Unmap(void* memory, size_t) { UnmapViewOfFile(memory); }

void PrefetchMapped(void* memory, size_t size) {
  WIN32_MEMORY_RANGE_ENTRY range = {memory, size};
  PrefetchVirtualMemory(GetCurrentProcess(), 1, &range, 0);
}

// Large pages need a privilege.
void AdviseHugePages(void*, size_t) {}

void LowerPriority(Priority priority) {
  const HANDLE thread = GetCurrentThread();
  if (priority == Priority::kCompute) SetThreadPriority(thread, THREAD_PRIORITY_BELOW_NORMAL);
  // Otherwise Windows moves a process without a foreground window to the efficiency cores.
  THREAD_POWER_THROTTLING_STATE unthrottled = {
      .Version = THREAD_POWER_THROTTLING_CURRENT_VERSION,
      .ControlMask = THREAD_POWER_THROTTLING_EXECUTION_SPEED,
      .StateMask = 0};
  SetThreadInformation(thread, ThreadPowerThrottling, &unthrottled, sizeof unthrottled);
}

double ThreadCpuSeconds() {
  FILETIME created, exited, kernel, user;
  if (!GetThreadTimes(GetCurrentThread(), &created, &exited, &kernel, &user)) return 0;
  return 1e-7 * static_cast<double>(Join(kernel.dwHighDateTime, kernel.dwLowDateTime) +
                                    Join(user.dwHighDateTime, user.dwLowDateTime));
}

bool RequestAmx() { return false; }

void* OpenLibrary(const char* name) { return LoadLibraryExA(name, nullptr, LOAD_LIBRARY_SEARCH_SYSTEM32); }

void* FindFunction(void* library, const char* name) {
  return reinterpret_cast<void*>(GetProcAddress(static_cast<HMODULE>(library), name));
}

OpenSslUpdate FindOpenSslSha256() {
  const FARPROC found = GetProcAddress(GetModuleHandleW(nullptr), "SHA256_Update");
  return reinterpret_cast<OpenSslUpdate>(reinterpret_cast<void*>(found));
}

void ReleaseFreeMemory() {}

void KeepAwake(bool awake) {
  SetThreadExecutionState(awake ? ES_CONTINUOUS | ES_SYSTEM_REQUIRED : ES_CONTINUOUS);
}

int RestrictToOwner(const char* path) {
  alignas(TOKEN_USER) char token[sizeof(TOKEN_USER) + SECURITY_MAX_SID_SIZE];
  DWORD size = 0;
  if (!GetTokenInformation(GetCurrentProcessToken(), TokenUser, token, sizeof token, &size)) {
    return LastError();
  }
  const PSID user = reinterpret_cast<TOKEN_USER*>(token)->User.Sid;
  // One handle serves both steps, so that nobody can swap the directory in between.
  const std::wstring wide = WidePath(path);
  const HANDLE directory = OpenPath(wide, GENERIC_READ | WRITE_DAC);
  if (directory == INVALID_HANDLE_VALUE) return LastError();
  int error = CheckOwner(directory, user);
  if (error == 0) error = SetPrivateAcl(directory, user);
  CloseHandle(directory);
  return error;
}

bool IsLocalDrive(const char* path) {
  std::wstring volume(UNICODE_STRING_MAX_CHARS, 0);
  if (!GetVolumePathNameW(WidePath(path).c_str(), volume.data(), Low(volume.size()))) return false;
  const UINT type = GetDriveTypeW(volume.c_str());
  return type == DRIVE_FIXED || type == DRIVE_REMOVABLE || type == DRIVE_RAMDISK;
}

bool IsOnBattery() {
  SYSTEM_POWER_STATUS status;
  return GetSystemPowerStatus(&status) && status.ACLineStatus == AC_LINE_OFFLINE;
}

}  // namespace quantd::os
