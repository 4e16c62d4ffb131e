// Helpers that build a layer with seeded random weights, for the check programs.
#ifndef QUANTD_CHECKS_RANDOM_LAYER_H_
#define QUANTD_CHECKS_RANDOM_LAYER_H_

#include <stdio.h>
#include <string.h>

#include <string>

#include "layer/layer.h"

namespace quantd {

// A number in (-1, 1).
inline float Next(uint32_t& state) {
  state = state * 1664525u + 1013904223u;
  return static_cast<float>(static_cast<int32_t>(state)) * 0x1p-31f;
}

// Adds a weight after the others in the file, its rows in two adjacent pieces.
inline void AddWeight(LayerSpec& layer, FILE* file, const std::string& path, WeightType type,
                      size_t columns, size_t rows, size_t matrices = 1, const StoredForm& form = {}) {
  const size_t stored = form.alternating == Alternating::kNothing ? columns : 2 * columns;
  const size_t all = rows * matrices;
  uint32_t seed = static_cast<uint32_t>(layer.weights.size());
  const auto start = static_cast<uint64_t>(ftell(file));
  for (size_t i = 0; i < all * stored; ++i) {
    // Some weights are tiny.
    const float value = i % 1013 == 7 ? 0x1p-70f : Next(seed);
    uint32_t bits;
    memcpy(&bits, &value, sizeof bits);
    const auto half = static_cast<uint16_t>(bits >> 16);
    if (type == WeightType::kF32) {
      fwrite(&value, sizeof value, 1, file);
    } else {
      fwrite(&half, sizeof half, 1, file);
    }
  }
  const size_t row_bytes = stored * (type == WeightType::kF32 ? 4 : 2);
  const size_t first = all / 3;
  WeightSpec spec = {type, false, columns, rows, matrices, {}};
  spec.form = form;
  if (first > 0) spec.pieces.push_back({path, start, first});
  spec.pieces.push_back({path, start + first * row_bytes, all - first});
  layer.weights.push_back(std::move(spec));
}

inline void AddRegister(LayerSpec& layer, size_t width, bool is_state = false) {
  layer.registers.push_back({width, is_state, is_state ? 0 : layer.scratch_width});
  if (!is_state) layer.scratch_width += width;
}

}  // namespace quantd

#endif
