#include "gpu/device/statistics.h"

#include "gpu/device/operations.h"

namespace quantd::gpu {
namespace {

// One query of one head.
struct Place {
  const HeadSamples& of;
  uint32_t index;

  uint32_t Position() const { return (index % of.QueriesOfHead() + 1) * kQueryStride - 1; }
  uint32_t Head() const { return index / of.QueriesOfHead() % of.heads; }
  size_t Token(uint32_t position) const {
    return size_t{index / of.QueriesOfHead() / of.heads} * of.positions + position;
  }
  const float* Query() const {
    return of.queries + (Token(Position()) * of.heads + Head()) * of.rotation.width;
  }
  const float* Key(uint32_t position) const {
    const uint32_t head = Head() / (of.heads / of.key_heads);
    return of.keys + (Token(position) * of.key_heads + head) * of.rotation.width;
  }
  float* Scores() const { return of.scores + size_t{index} * of.positions; }
};

LogitBlock BlockOf(const LogitRange& range, float* logits, uint32_t token, uint32_t at, float softcap) {
  return {logits + size_t{token} * range.stride + at, range.first + at,
          Least<size_t>(kLogitBlock, range.count - at), softcap};
}

}  // namespace

QUANTD_ITEM_KERNEL(SumEachColumn, SumColumns) {
  const uint32_t matrix = item / a.columns;
  const size_t place = size_t{item} * kFixedPointBytes;
  for (uint32_t at = a.first_parts[matrix]; at < a.first_parts[matrix + 1]; ++at) {
    const ChunkRows part = a.parts[at];
    const float* const column = a.from + part.column + item % a.columns;
    double squares = 0;
    double sum = 0;
#pragma GCC unroll 8
    for (uint32_t row = part.first; row < part.first + part.count; ++row) {
      const float x = column[size_t{a.order == nullptr ? row : a.order[row]} * a.stride];
      squares = AddSquare(squares, x);
      sum += static_cast<double>(x);
    }
    const auto aligned = [&](uint8_t* sums) {
      return static_cast<uint8_t*>(__builtin_assume_aligned(sums + place, kFixedPointBytes));
    };
    if (!AddFixedPoint(&squares, 1, aligned(a.squares))) {
      *a.is_bad = 1;
    } else if (a.signed_sums != nullptr) {
      AddSignedFixedPoint(&sum, 1, aligned(a.signed_sums));
    }
  }
}

QUANTD_ITEM_KERNEL(WeighEachToken, WeighTokens) {
  const uint32_t chunk = item / a.positions;
  if (item % a.positions == 0 && a.first_squares != nullptr) {
    a.factors[item] =
        FirstTokenFactor(a.first_squares[chunk], a.first_squares[a.chunks + chunk], a.positions);
  } else {
    a.factors[item] = a.hidden == nullptr ? 1.0f : TokenFactor(a.hidden + size_t{item} * a.width, a.width);
  }
}

QUANTD_ITEM_KERNEL(WeighEachExpertRow, WeighExpertRows) {
  const size_t row = a.row_of[item];
  const float* const hidden = a.hidden + size_t{item / a.used} * a.streams * a.width;
  a.factors[row] =
      TokenFactor(hidden, a.width, a.streams, a.results + row * a.width, a.routing[2 * size_t{item} + 1]);
}

QUANTD_ITEM_KERNEL(ScoreDrawnKeys, HeadSamples) {
  const Place place = {a, item / a.positions};
  const auto key = static_cast<uint32_t>(FirstVisibleKey(place.Position(), a.window) + item % a.positions);
  if (key > place.Position()) return;
  a.scores[item] = scalar::Dot(place.Query(), place.Key(key), a.rotation.width) * a.scale;
}

QUANTD_ITEM_KERNEL(DrawEachQuery, HeadSamples) {
  const Place place = {a, item};
  DrawKeys(Ops{}, place.Position(), a.window, place.Scores(), a.draws + item * kDrawsPerQuery);
}

QUANTD_ITEM_KERNEL(MakeSamples, HeadSamples) {
  const uint32_t draws = a.Places() * kDrawsPerQuery;
  const Draw draw = a.draws[item % draws];
  if (!draw.Counts()) return;
  const Place place = {a, static_cast<uint32_t>(item % draws / kDrawsPerQuery)};
  const size_t width = a.rotation.width;
  const bool is_query = item >= draws;
  float* const drawn = a.spare + item * width;
  for (size_t c = 0; c < width; ++c) {
    drawn[c] = is_query ? place.Query()[c] : place.Key(draw.key)[c] - place.Key(draw.other_key)[c];
  }
  a.rotation.Undo(Ops{}, is_query ? draw.LaterKey() : draw.query, drawn, a.samples + item * width);
}

QUANTD_ITEM_KERNEL(AddSamples, HeadSamples) {
  const auto width = static_cast<uint32_t>(a.rotation.width);
  const uint32_t column = item % width;
  const uint32_t row = item / width % width;
  if (column > row) return;
  const bool is_of_keys = item / width / width >= a.heads;
  const uint32_t head = item / width / width - (is_of_keys ? a.heads : 0);
  // A head of keys takes the samples of all its heads of queries.
  const uint32_t group = is_of_keys ? a.heads / a.key_heads : 1;
  const uint32_t count = group * a.QueriesOfHead() * kDrawsPerQuery;
  const float* const samples = a.samples + (is_of_keys ? size_t{a.Places()} * kDrawsPerQuery * width : 0);
  float& entry = a.triangles[is_of_keys][size_t{head} * (width * (width + 1) / 2) + row * (row + 1) / 2 + column];
  float sum = entry;
  for (uint32_t chunk = 0; chunk < a.chunks; ++chunk) {
    const size_t first = size_t{chunk * (a.heads / group) + head} * count;
#pragma GCC unroll 8
    for (size_t draw = first; draw < first + count; ++draw) {
      const float* const sample = samples + draw * width;
      float next = sum;
      scalar::AddWeighted(sample + column, sample[row], 1, &next);
      sum = a.draws[draw].Counts() ? next : sum;
    }
  }
  entry = sum;
}

QUANTD_ITEM_KERNEL(FoldEachLoss, FoldLosses) {
  for (uint32_t at = 0; at < a.range.count; at += kLogitBlock) {
    FoldLoss(Ops{}, BlockOf(a.range, a.logits, item, at, a.softcap), a.range.targets[item],
             a.range.into + item * kLossNumbers);
  }
}

QUANTD_ITEM_KERNEL(FoldEachComparison, FoldComparisons) {
  const LogitRange& range = a.range;
  const size_t place = range.places[item];
  Comparison comparison = range.first == 0 ? Comparison{} : a.so_far[item];
  for (uint32_t at = 0; at < range.count; at += kLogitBlock) {
    comparison.Fold(Ops{}, BlockOf(range, a.logits[0], item, at, a.softcaps[0]),
                    BlockOf(range, a.logits[1], item, at, a.softcaps[1]), range.targets[place]);
  }
  a.so_far[item] = comparison;
  comparison.Finish(range.into + place * kCompareNumbers);
}

}  // namespace quantd::gpu
