// Launches attention, and what measures the Gram matrices of its heads.
#include "gpu/device/floats.h"
#include "gpu/slice.h"

namespace quantd::gpu {

void Run(Slice& slice, const AttentionStep& step) {
  Work& work = slice.work;
  const size_t positions = slice.positions;
  const size_t all = slice.chunks * step.heads;
  const size_t batch = std::clamp<size_t>(slice.spare_bytes / (positions * positions * sizeof(float)), 1, all);
  AttentionHeads heads = {
      .queries = slice.Rows(step.queries),
      .keys = slice.Rows(step.keys),
      .values = slice.Rows(step.values),
      .into = slice.Rows(step.into),
      .sinks = slice.weights.PutVector(step.sinks),
      .scores = work.Take<float>(batch * positions * positions),
      .totals = work.Take<float>(batch * positions),
      .first = 0,
      .count = 0,
      .heads = Count(step.heads),
      .key_heads = Count(step.key_heads),
      .width = Count(step.width),
      .positions = Count(positions),
      .window = Count(step.window),
      .scale = step.scale,
  };
  const size_t tiles = CountFloatTiles(positions);
  const uint64_t tile_column = 2 * kFloatTile * kFloatTile;
  for (; heads.first < all; heads.first += heads.count) {
    heads.count = Count(std::min(batch, all - heads.first));
    work.Launch(kScoreKeys, heads.count * tiles * tiles, tile_column * step.width, heads);
    work.Launch(kWeighKeys, CeilDivide(heads.count * positions, kGroupRows),
                kGroupRows * positions * kLightItem, heads);
    work.Launch(kSumValues, heads.count * tiles * CountFloatTiles(step.width), tile_column * positions, heads);
  }
}

void Run(Slice& slice, const HeadGramStep& step) {
  if (slice.sums.memory == nullptr) return;
  Work& work = slice.work;
  const size_t positions = slice.positions;
  HeadSamples of = {};
  of.rotation = {step.width, 0, nullptr, nullptr, step.is_paired};
  if (step.table != kNone) {
    const TableSpec& table = slice.layer.tables[step.table];
    of.rotation.pairs = table.pairs;
    of.rotation.cosine = work.Put(table.cosine.data(), positions * table.pairs);
    of.rotation.sine = work.Put(table.sine.data(), positions * table.pairs);
  }
  of.positions = Count(positions);
  of.heads = Count(slice.Width(step.queries) / step.width);
  of.key_heads = Count(slice.Width(step.keys) / step.width);
  of.window = Count(step.window);
  of.scale = step.scale;
  for (int at = 0; const Index statistic : {step.query_statistic, step.key_statistic}) {
    of.triangles[at++] = FindGram(slice.layer, statistic, slice.sums.memory) + 1;
    slice.sums.counted_in_gram.push_back({statistic, 0, slice.chunks * of.QueriesOfHead()});
  }
  const size_t chunk_places = size_t{of.heads} * of.QueriesOfHead();
  if (chunk_places == 0) return;
  const size_t place_samples = 2 * kDrawsPerQuery * step.width;
  const size_t chunk_bytes = chunk_places * (positions + 2 * place_samples) * sizeof(float);
  const size_t batch = std::clamp<size_t>(slice.spare_bytes / chunk_bytes, 1, slice.chunks);
  of.scores = work.Take<float>(batch * chunk_places * positions);
  of.draws = work.Take<Draw>(batch * chunk_places * kDrawsPerQuery);
  of.samples = work.Take<float>(batch * chunk_places * place_samples);
  of.spare = work.Take<float>(batch * chunk_places * place_samples);
  for (size_t first = 0; first < slice.chunks; first += batch) {
    of.chunks = Count(std::min(batch, slice.chunks - first));
    of.queries = slice.Rows(step.queries) + first * positions * slice.Width(step.queries);
    of.keys = slice.Rows(step.keys) + first * positions * slice.Width(step.keys);
    const size_t places = of.Places();
    work.Launch(kScoreDrawnKeys, places * positions, 16 * step.width, of);
    work.Launch(kDrawKeys, places, 4 * positions * kLightItem, of);
    work.Launch(kMakeSamples, 2 * places * kDrawsPerQuery, 4 * step.width * kLightItem, of);
    work.Launch(kAddSamples, (of.heads + of.key_heads) * step.width * step.width,
                16 * places * kDrawsPerQuery / of.key_heads, of);
  }
}

}  // namespace quantd::gpu
