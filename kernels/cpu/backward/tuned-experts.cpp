// Experts whose rows have factors, forward and backward. DET-1.md §10 and §19.
//
// The executor keeps nothing between its two matmuls, so this has a forward pass of its own. A work
// item is one expert with all its tokens.
#include <numeric>

#include "cpu/backward/tape.h"

namespace quantd {
namespace {

// A place is a token times `used`, plus the position of an expert in its routing.
class Experts {
 public:
  Experts(Tape& tape, TapeEntry& entry, const ExpertsStep& step)
      : tape_(tape),
        forward_(tape.ubatch.forward),
        entry_(entry),
        step_(step),
        routing_(entry.before[step.routing]),
        hidden_(tape.ubatch.Width(step.from)),
        inner_(tape.ubatch.Weight(step.down).columns),
        places_(tape.ubatch.layer.spec.weights[step.down].matrices),
        row_of_(tape.ubatch.tokens * step.used, kNone) {
    for (size_t place = 0; place < row_of_.size(); ++place) {
      const float expert = routing_[2 * place];
      if (expert >= 0 && expert < static_cast<float>(places_.size())) {
        places_[static_cast<size_t>(expert)].push_back(place);
      }
    }
    Index row = 0;
    for (const std::vector<size_t>& places : places_) {
      for (const size_t place : places) row_of_[place] = row++;
    }
  }

  void Run() {
    entry_.gate_and_up = tape_.pool.Take(row_of_.size() * 2 * inner_);
    entry_.outputs = tape_.pool.Take(row_of_.size() * hidden_);
    ForEachExpert([&](size_t expert, float* both, float* outputs) {
      Team alone(1);
      const size_t count = places_[expert].size();
      std::vector<const float*> inputs;
      for (const size_t place : places_[expert]) {
        inputs.push_back(entry_.before[step_.from] + place / step_.used * hidden_);
      }
      Multiply(tape_, alone, RowsOf(step_.gate_up, expert, 2 * inner_), inputs, both);
      ApplyScales(expert, both);
      ApplyFactors(tape_, alone, FactorsOf(step_.gate_up, expert, 2 * inner_), count, both);
      std::vector<float> gated(count * inner_);
      for (size_t t = 0; t < count; ++t) {
        const float* const gate = both + t * 2 * inner_;
        forward_.gate(step_.activation, gate, gate + inner_, inner_, &gated[t * inner_]);
      }
      Multiply(tape_, alone, RowsOf(step_.down, expert, hidden_), ListRows(gated.data(), count, inner_),
               outputs);
      ApplyFactors(tape_, alone, FactorsOf(step_.down, expert, hidden_), count, outputs);
    });
    std::fill_n(entry_.after[step_.into], tape_.Numbers(step_.into), 0.0f);
    AddOutputs(entry_.after[step_.into], [&](size_t place) { return routing_[2 * place + 1]; });
  }

  // The gradient of each expert's input takes the place of its output.
  void Differentiate() {
    const Buffer gradient = tape_.TakeGradient(step_.into);
    float* const of_routing = tape_.Gradient(step_.routing);
    ForEachExpert([&](size_t expert, const float* both, float* outputs) {
      Team alone(1);
      const size_t count = places_[expert].size();
      std::vector<float> of_outputs(count * hidden_), of_gated(count * inner_), of_both(count * 2 * inner_);
      for (size_t t = 0; t < count; ++t) {
        const size_t place = places_[expert][t];
        const float* const of_sum = &gradient[place / step_.used * hidden_];
        of_routing[2 * place + 1] += forward_.dot(of_sum, outputs + t * hidden_, hidden_);
        forward_.add_weighted(of_sum, routing_[2 * place + 1], hidden_, &of_outputs[t * hidden_]);
      }
      DifferentiateFactors(tape_, alone, FactorsOf(step_.down, expert, hidden_), count, outputs,
                           of_outputs.data());
      AddInputGradient(tape_, alone, RowsOf(step_.down, expert, hidden_), of_outputs.data(), count,
                       of_gated.data());
      for (size_t t = 0, at = 0; t < count; ++t, at += 2 * inner_) {
        tape_.backward.gate({step_.activation, both + at, both + at + inner_, &of_gated[t * inner_],
                             inner_, &of_both[at], &of_both[at + inner_]});
      }
      DifferentiateFactors(tape_, alone, FactorsOf(step_.gate_up, expert, 2 * inner_), count, both,
                           of_both.data());
      ApplyScales(expert, of_both.data());
      std::fill_n(outputs, count * hidden_, 0.0f);
      AddInputGradient(tape_, alone, RowsOf(step_.gate_up, expert, 2 * inner_), of_both.data(), count,
                       outputs);
    });
    AddOutputs(tape_.Gradient(step_.from), [](size_t) { return 1.0f; });
  }

 private:
  // work(expert, its rows of gate and up, its rows of outputs) for those that have tokens.
  template <typename Work>
  void ForEachExpert(const Work& work) {
    // The busiest experts go first, so that the team does not wait for one of them at the end.
    std::vector<size_t> order(places_.size());
    std::iota(order.begin(), order.end(), size_t{0});
    std::sort(order.begin(), order.end(),
              [&](size_t a, size_t b) { return places_[a].size() > places_[b].size(); });
    tape_.ubatch.ForEach(order.size(), [&](size_t index, size_t) {
      const size_t expert = order[index];
      if (places_[expert].empty()) return;
      const size_t row = row_of_[places_[expert].front()];
      work(expert, &entry_.gate_and_up[row * 2 * inner_], &entry_.outputs[row * hidden_]);
    });
  }

  template <typename WeightOf>
  void AddOutputs(float* into, const WeightOf& weight_of) {
    tape_.ForEachToken(step_.used * hidden_, [&](size_t token) {
      for (size_t place = token * step_.used; place < (token + 1) * step_.used; ++place) {
        if (row_of_[place] == kNone) continue;
        forward_.add_weighted(&entry_.outputs[row_of_[place] * hidden_], weight_of(place), hidden_,
                              into + token * hidden_);
      }
    });
  }

  void ApplyScales(size_t expert, float* both) const {
    for (size_t half = 0; half < 2 * places_[expert].size(); ++half) {
      const Index scale = half % 2 == 0 ? step_.gate_scale : step_.up_scale;
      if (scale == kNone) continue;
      forward_.scale(tape_.ubatch.Weight(scale).Values()[expert], inner_, both + half * inner_);
    }
  }

  WeightRows RowsOf(Index weight, size_t expert, size_t rows) const {
    return {tape_.ubatch.Weight(weight), expert * rows, rows};
  }

  Factors FactorsOf(Index weight, size_t expert, size_t rows) const {
    const Factors& all = tape_.factors[weight];
    if (all.count == 0) return {};
    return {rows, all.values + expert * rows,
            all.gradients == nullptr ? nullptr : all.gradients + expert * rows};
  }

  Tape& tape_;
  const ForwardKernels& forward_;
  TapeEntry& entry_;
  const ExpertsStep& step_;
  const float* const routing_;
  const size_t hidden_;
  const size_t inner_;
  std::vector<std::vector<size_t>> places_;  // By expert, ascending.
  std::vector<Index> row_of_;                // By place; kNone if it names no expert.
};

}  // namespace

void RunExperts(Tape& tape, TapeEntry& entry, const ExpertsStep& step) {
  Experts(tape, entry, step).Run();
}

void Differentiate(Tape& tape, TapeEntry& entry, const ExpertsStep& step) {
  Experts(tape, entry, step).Differentiate();
}

}  // namespace quantd
