// Tasks that compute SHA-256 and checksums of bytes and files for JavaScript.
//
//   call argument ──▶ Read (main thread) ──▶ Run (pool thread) ──▶ Settle (main thread)
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_DIGESTS_H_
#define QUANTD_ADDON_DIGESTS_H_

#include <napi.h>

#include <string>
#include <vector>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "hash/file-checksum.h"
#include "hash/piece-hash.h"
#include "hash/read-ahead.h"
#include "system/stopwatch.h"
#include "system/system.h"

namespace quantd {
namespace {

class BytesHashTask : public Promised {
 public:
  using Promised::Promised;

  std::string Read(const Napi::Value& value) { return Take(value, bytes_) ? "" : "bytes do not fit"; }

  void Run(Worker&) override {
    const CpuStopwatch running;
    for (size_t at = 0; at < bytes_.size() && !stop.load(std::memory_order_relaxed); at += kStepBytes) {
      Sha256Update(state_, bytes_.data() + at, std::min(bytes_.size() - at, kStepBytes));
    }
    spent.hash = running.Seconds();
  }

  void Settle(Napi::Env env) override {
    if (stop.load()) {
      deferred.Reject(Napi::Error::New(env, kClosed).Value());
    } else {
      deferred.Resolve(ToUint8Array(env, Sha256Finish(state_)));
    }
  }

 private:
  // Between two checks of `stop`.
  static constexpr size_t kStepBytes = 1 << 20;
  std::span<const uint8_t> bytes_;
  Sha256 state_;
};

class FileChecksumTask : public Promised {
 public:
  using Promised::Promised;

  // The consecutive parts of a file.
  std::string Read(const Napi::Value& value) {
    const auto read = [&](const Napi::Value& part) { return Take(part, parts_.emplace_back()); };
    return ReadList(value, read) ? "" : "parts do not fit";
  }

  void Run(Worker&) override {
    for (const auto& part : parts_) checksum_.Update(part.data(), part.size());
  }

  void Settle(Napi::Env env) override { deferred.Resolve(ToUint8Array(env, checksum_.Finish())); }

 private:
  std::vector<std::span<const uint8_t>> parts_;
  FileChecksum checksum_;
};

// The checksum that a quantization gives its blocks.
class ExtentSumTask : public Promised {
 public:
  using Promised::Promised;

  std::string Read(const Napi::Value& value) { return Take(value, bytes_) ? "" : "bytes do not fit"; }

  void Run(Worker&) override { ChecksumUpdate(state_, bytes_.data(), bytes_.size()); }

  void Settle(Napi::Env env) override { deferred.Resolve(ToUint8Array(env, ChecksumFinish(state_))); }

 private:
  std::span<const uint8_t> bytes_;
  Checksum state_;
};

bool ReadPath(const Napi::Value& value, std::string& path) {
  if (value.IsString()) path = value.As<Napi::String>();
  return value.IsString() && path.find('\0') == std::string::npos;
}

// Rejects with an Error that has `errno` (positive) and `syscall`, or `stopped`. Returns false if
// the file has been read.
bool RejectRead(const Napi::Promise::Deferred& deferred, const ReadReply& reply) {
  if (!reply.stopped && reply.error == 0) return false;
  const Napi::Env env = deferred.Env();
  auto error = Napi::Error::New(env, reply.stopped ? "stopped" : "cannot read the file");
  if (reply.stopped) {
    error.Set("stopped", Napi::Boolean::New(env, true));
  } else {
    error.Set("errno", Napi::Number::New(env, reply.error));
    error.Set("syscall", Napi::String::New(env, reply.syscall));
  }
  deferred.Reject(error.Value());
  return true;
}

class FileHashTask : public Promised {
 public:
  using Promised::Promised;
  bool WaitsForDisk() const override { return true; }

  std::string Read(const Napi::Value& value) { return ReadPath(value, path_) ? "" : "path is invalid"; }

  void Run(Worker& worker) override {
    const CpuStopwatch running;
    const auto use = [&](const uint8_t* bytes, size_t size) {
      Sha256Update(state_, bytes, size);
      bytes_done += size;
    };
    reply_ = ReadAhead(path_.c_str(), 0, UINT64_MAX, worker.read_buffer, stop, use);
    spent.wait = reply_.wait_seconds;
    spent.hash = running.Seconds();
  }

  void Settle(Napi::Env env) override {
    if (!RejectRead(deferred, reply_)) deferred.Resolve(ToUint8Array(env, Sha256Finish(state_)));
  }

 private:
  std::string path_;
  Sha256 state_;
  ReadReply reply_;
};

// Base of the tasks that read adjacent pieces: the requested pieces and their results.
class PiecesTask : public Promised {
 public:
  using Promised::Promised;

 protected:
  // {pieces: sizes, sums?: which of them want their checksum, chain?: SHA-256 of the preceding
  // bytes, or null for no digest of all}
  std::string ReadWanted(const Fields& job) {
    const auto read_piece = [&](const Napi::Value& entry) {
      size_t size = 0;
      if (!ReadInteger(entry, 0, kIntegerMax - static_cast<double>(end_), size)) return false;
      wanted_.push_back({size, false});
      end_ += size;
      return true;
    };
    if (!ReadList(job.Get("pieces"), read_piece)) return "pieces do not fit";
    if (job.Has("sums") && !ReadSums(job.Get("sums"))) return "sums do not fit";
    return !job.Has("chain") || ReadChain(job.Get("chain")) ? "" : "chain is not a SHA-256 state";
  }

  PieceHasher OpenHasher() { return {wanted_, progress_, results_}; }

  // {pieces: digests or checksums, digest: of all so far, chain}
  Napi::Object Found(Napi::Env env) const {
    auto pieces = Napi::Array::New(env, results_.size());
    for (uint32_t i = 0; i < results_.size(); ++i) {
      pieces[i] = std::visit([&](const auto& bytes) { return ToUint8Array(env, bytes); }, results_[i]);
    }
    uint8_t chain[kSha256StateBytes];
    Sha256Export(progress_.all, chain);
    auto result = Napi::Object::New(env);
    result.Set("pieces", pieces);
    result.Set("digest", ToUint8Array(env, Sha256Finish(progress_.all)));
    result.Set("chain", ToUint8Array(env, chain));
    return result;
  }

  std::vector<WantedPiece> wanted_;
  // The file offset at which the wanted pieces end.
  uint64_t end_ = 0;
  PieceProgress progress_;
  std::vector<PieceResult> results_;

 private:
  bool ReadSums(const Napi::Value& value) {
    size_t count = 0;
    const auto read = [&](const Napi::Value& entry) {
      if (count < wanted_.size()) wanted_[count].checksum = entry.ToBoolean();
      return ++count <= wanted_.size();
    };
    return ReadList(value, read) && count == wanted_.size();
  }

  bool ReadChain(const Napi::Value& value) {
    progress_.skips_all = value.IsNull();
    std::span<const uint8_t> state;
    return value.IsNull() || (ReadArray(value, state) && state.size() == kSha256StateBytes &&
                              Sha256Import(state.data(), progress_.all));
  }
};

// Hashes pieces of a file. A file that ends before its last piece gives the error ENODATA.
class PiecesHashTask : public PiecesTask {
 public:
  using PiecesTask::PiecesTask;
  bool WaitsForDisk() const override { return true; }

  // {path, offset} and what is wanted; the first piece starts at the offset.
  std::string Read(const Napi::Value& argument) {
    Fields job(argument);
    end_ = offset_ = job.Integer("offset");
    return ReadPath(job.Get("path"), path_) ? ReadWanted(job) : "path or offset is invalid";
  }

  void Run(Worker& worker) override {
    const CpuStopwatch running;
    PieceHasher hasher = OpenHasher();
    reply_ = ReadAhead(path_.c_str(), offset_, end_, worker.read_buffer, stop,
                       [&](const uint8_t* bytes, size_t size) { hasher.Take(bytes, size); });
    if (reply_.error == 0 && results_.size() < wanted_.size()) reply_.error = os::kNoData;
    spent.wait = reply_.wait_seconds;
    spent.hash = running.Seconds();
  }

  void Settle(Napi::Env env) override {
    if (!RejectRead(deferred, reply_)) deferred.Resolve(Found(env));
  }

 private:
  std::string path_;
  uint64_t offset_ = 0;
  ReadReply reply_;
};

// Hashes bytes that the caller has read: one step of many, whose last piece may continue.
class PiecesStepTask : public PiecesTask {
 public:
  using PiecesTask::PiecesTask;
  bool IsUrgent() const override { return true; }

  // {bytes, progress?: what the step before gave} and what is wanted.
  std::string Read(const Napi::Value& argument) {
    const Fields job(argument);
    if (!Take(job.Get("bytes"), bytes_) || bytes_.size() > kStepBytesMax) return "bytes do not fit";
    const std::string wrong = ReadWanted(job);
    if (!wrong.empty() || !job.Has("progress")) return wrong;
    return ReadProgress(job.Get("progress")) ? "" : "progress does not fit";
  }

  void Run(Worker&) override {
    const CpuStopwatch running;
    OpenHasher().Take(bytes_.data(), bytes_.size());
    spent.hash = running.Seconds();
  }

  // Every urgent task is one of these.
  void RunBeside(Task& task, Worker&) override {
    auto& other = static_cast<PiecesStepTask&>(task);
    const CpuStopwatch running;
    PieceHasher own = OpenHasher();
    PieceHasher others = other.OpenHasher();
    PieceHasher::TakeTwo(own, bytes_.data(), bytes_.size(), others, other.bytes_.data(),
                         other.bytes_.size());
    spent.hash = other.spent.hash = running.Seconds() / 2;
  }

  // The results, and the progress for the next step.
  void Settle(Napi::Env env) override {
    Napi::Object found = Found(env);
    const auto* const state = reinterpret_cast<const uint8_t*>(&progress_);
    found.Set("progress", ToUint8Array(env, {state, sizeof progress_}));
    deferred.Resolve(found);
  }

 private:
  // A few milliseconds: another task waits for it.
  static constexpr size_t kStepBytesMax = 16 << 20;

  bool ReadProgress(const Napi::Value& value) {
    std::span<const uint8_t> state;
    if (!ReadArray(value, state) || state.size() != sizeof progress_) return false;
    memcpy(&progress_, state.data(), sizeof progress_);
    return progress_.bytes <= (wanted_.empty() ? 0 : wanted_[0].size);
  }

  std::span<const uint8_t> bytes_;
};

}  // namespace
}  // namespace quantd

#endif
