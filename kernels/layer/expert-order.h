// Sorts the tokens of a micro-batch by the experts that the router has chosen. DET-1.md §10.
//
//   routing ──▶ rows sorted by expert, chunk and token
#ifndef QUANTD_LAYER_EXPERT_ORDER_H_
#define QUANTD_LAYER_EXPERT_ORDER_H_

#include <algorithm>

#include "layer/layer.h"

namespace quantd {

// Rows of one chunk that go to one expert; `first` among all sorted rows.
struct ExpertRows {
  uint32_t expert;
  uint32_t chunk;
  size_t first;
  size_t count;
};

struct Routing {
  const float* pairs;  // As a RouteStep leaves them.
  size_t chunks;
  size_t positions;
  size_t used;
  size_t experts;
};

// The caller provides the memory.
struct ExpertOrder {
  uint32_t* token_of;  // By sorted row.
  uint32_t* row_of;    // By token and place in its routing; kNone where it has none.
  size_t* cells;       // (experts, chunks)
  ExpertRows* groups;  // One for each cell that has rows.
};

// A counting sort. Returns the number of groups, and calls report_bad(chunk) for an invalid routing.
template <typename ReportBad>
size_t SortByExpert(const Routing& routing, const ExpertOrder& order, const ReportBad& report_bad) {
  const auto [pairs, chunks, positions, used, experts] = routing;
  const size_t tokens = chunks * positions;
  std::fill_n(order.cells, experts * chunks, size_t{0});
  for (size_t token = 0; token < tokens; ++token) {
    const size_t chunk = token / positions;
    size_t least = 0;
    for (size_t at = token * used; at < (token + 1) * used; ++at) {
      const float number = pairs[2 * at];
      // Ascending and distinct; anything else did not come from a router.
      const bool fits = number >= static_cast<float>(least) && number < static_cast<float>(experts);
      order.row_of[at] = fits ? static_cast<uint32_t>(number) : kNone;
      if (!fits) {
        report_bad(chunk);
        continue;
      }
      least = order.row_of[at] + size_t{1};
      ++order.cells[order.row_of[at] * chunks + chunk];
    }
  }
  size_t sum = 0;
  size_t groups = 0;
  for (size_t cell = 0; cell < experts * chunks; ++cell) {
    const size_t count = order.cells[cell];
    order.cells[cell] = sum;
    if (count == 0) continue;
    order.groups[groups++] = {static_cast<uint32_t>(cell / chunks),
                              static_cast<uint32_t>(cell % chunks), sum, count};
    sum += count;
  }
  for (size_t token = 0; token < tokens; ++token) {
    const size_t chunk = token / positions;
    for (size_t at = token * used; at < (token + 1) * used; ++at) {
      if (order.row_of[at] == kNone) continue;
      const size_t row = order.cells[order.row_of[at] * chunks + chunk]++;
      order.row_of[at] = static_cast<uint32_t>(row);
      order.token_of[row] = static_cast<uint32_t>(token);
    }
  }
  return groups;
}

}  // namespace quantd

#endif
