#include "hash/file-hash.h"

#include "hash/read-ahead.h"
#include "system/stopwatch.h"
#include "system/system.h"

namespace quantd {
namespace {

// The error that says why a file cannot be hashed, or 0.
int CheckRegular(const os::File& file) {
  os::FileStatus status;
  if (const int error = file.Stat(status)) return error;
  if (status.kind == os::FileKind::kDirectory) return os::kIsDirectory;
  // A pipe or a device has no end to wait for.
  return status.kind == os::FileKind::kRegular ? 0 : os::kInvalidArgument;
}

// On failure, `reply` has the error.
bool OpenRegular(const char* path, os::File& file, FileHashReply& reply) {
  reply.error = file.Open(path);
  if (reply.error != 0) {
    reply.syscall = "open";
    return false;
  }
  reply.error = CheckRegular(file);
  if (reply.error != 0) {
    reply.syscall = "read";
    return false;
  }
  file.AdviseSequential();
  return true;
}

// Hands every step of [offset, offset + size) to `use` until the end, an error or `stop`.
template <typename Use>
void ReadSteps(const os::File& file, uint64_t offset, uint64_t size,
               std::vector<uint8_t>& buffer, const std::atomic<bool>& stop, FileHashReply& reply,
               const Use& use) {
  ReadAhead reading(file, offset, size, buffer);
  for (;;) {
    if (stop.load(std::memory_order_relaxed)) {
      reply.stopped = true;
      return;
    }
    const Stopwatch waiting;
    const ReadStep step = reading.Next();
    reply.wait_seconds += waiting.Seconds();
    if (step.error != 0) {
      reply.error = step.error;
      reply.syscall = "read";
    }
    if (step.size == 0) return;
    use(step);
  }
}

}  // namespace

FileHashReply HashFile(const Sha256Code& sha256, const char* path, std::vector<uint8_t>& buffer,
                       const std::atomic<bool>& stop, std::atomic<uint64_t>* bytes_done) {
  FileHashReply reply;
  os::File file;
  if (!OpenRegular(path, file, reply)) return reply;
  Sha256 state;
  Sha256Start(state);
  ReadSteps(file, 0, UINT64_MAX, buffer, stop, reply, [&](const ReadStep& step) {
    Sha256Update(sha256, state, step.data, step.size);
    if (bytes_done != nullptr) *bytes_done += step.size;
  });
  Sha256Finish(sha256, state, reply.digest.bytes);
  return reply;
}

PiecesHashReply HashPieces(const DigestCodes& codes, const char* path, uint64_t offset,
                           const std::vector<WantedPiece>& pieces, PieceProgress& progress,
                           std::vector<uint8_t>& buffer, const std::atomic<bool>& stop) {
  PiecesHashReply reply;
  FileHashReply& whole = reply.whole;
  os::File file;
  if (!OpenRegular(path, file, whole)) return reply;
  uint64_t size = 0;
  for (const WantedPiece& piece : pieces) size += piece.size;
  PieceHasher hasher(codes, pieces, progress, reply.pieces);
  ReadSteps(file, offset, size, buffer, stop, whole,
            [&](const ReadStep& step) { hasher.Take(step.data, step.size); });
  if (!whole.stopped && whole.error == 0 && reply.pieces.size() < pieces.size()) {
    whole.error = os::kNoData;
    whole.syscall = "read";
  }
  Sha256 copy = progress.all;
  Sha256Finish(codes.sha256, copy, whole.digest.bytes);
  return reply;
}

}  // namespace quantd
