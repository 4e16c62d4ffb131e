/**
 * The fields of an operation (daemon/core/models/operations.ts) that name a register or a weight.
 *
 * The core plans memory by them, and the adapter replaces them with the indexes that the addon takes.
 */

export const registerFields: readonly string[] = [
  ...['into', 'from', 'queries', 'keys', 'values', 'gate', 'up', 'logits', 'routing'],
  ...['left', 'right', 'targets', 'decays', 'strengths', 'sourceFrom', 'hidden'],
  ...['chosen', 'shares', 'summaries', 'tokenSinks', 'relative', 'tokenTaps', 'steps'],
];

export const weightFields: readonly string[] = [
  ...['weight', 'scales', 'sinks', 'sourceWeight', 'gateUp', 'down'],
  ...['gateBias', 'upBias', 'downBias', 'gateScale', 'upScale', 'bias', 'distances', 'skip'],
];
