// Hashes adjacent pieces of a file as they arrive, each by itself and all together.
//
//   steps of any size ──▶ PieceHasher::Take ──▶ SHA-256 or checksum of each piece, SHA-256 of all
#ifndef QUANTD_HASH_PIECE_HASH_H_
#define QUANTD_HASH_PIECE_HASH_H_

#include <variant>
#include <vector>

#include "hash/crc32c.h"
#include "hash/sha256.h"

namespace quantd {

struct WantedPiece {
  uint64_t size;
  bool checksum;  // Instead of its SHA-256.
};

// The progress of a pass; plain bytes, so that another call can resume it.
struct PieceProgress {
  Sha256 all;
  Sha256 piece;
  Checksum sum;
  uint64_t bytes = 0;      // How much of the open piece has been hashed.
  uint64_t skips_all = 0;  // Nonzero if only the pieces are wanted.
};

using PieceResult = std::variant<Digest, Sum>;

class PieceHasher {
 public:
  // The first of the pieces is the one that is open in `progress`, if any is.
  PieceHasher(const std::vector<WantedPiece>& pieces, PieceProgress& progress,
              std::vector<PieceResult>& results);

  // No more bytes than the pieces have left.
  void Take(const uint8_t* bytes, size_t size);

  // The same for two passes at once, where interleaving their SHA-256 is faster.
  static void TakeTwo(PieceHasher& first, const uint8_t* first_bytes, size_t first_size,
                      PieceHasher& second, const uint8_t* second_bytes, size_t second_size);

 private:
  // Digests bytes of the open pieces with `mix`, piece by piece.
  template <typename Mix>
  void Cut(const uint8_t* bytes, size_t size, const Mix& mix);
  void MixAll(const uint8_t* bytes, size_t size);
  // Into the piece alone.
  void MixPiece(const uint8_t* bytes, size_t size);
  bool CanPair() const;
  // A piece may be empty, so that more than one can be full.
  void FinishFull();

  const std::vector<WantedPiece>& pieces_;
  PieceProgress& progress_;
  std::vector<PieceResult>& results_;
};

}  // namespace quantd

#endif
