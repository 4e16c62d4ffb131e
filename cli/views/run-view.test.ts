/** Goal: who sees quantd for the first time understands what it says. Method: each line as it is shown. */

import { expect, test } from 'vitest';
import { renderLayers, renderPlacement, renderPlan, renderWork } from './run-view.ts';

const output = { bytes: 106_000_000, bitsPerWeight: 6.171, bytesDone: 0, fallbacks: 0 };

test('the plan says what is read and made, and why a file is larger than its type', () => {
  const lines = renderPlan({
    ...{ type: 'plan', model: 'Ishmael-135M', modelFrom: 'folder', architecture: 'llama' },
    ...{ tensors: 272, elements: 134_500_000, sourceBytes: 269_000_000, tasks: 278, units: 278 },
    ...{ isa: 'avx2', threads: 2 },
    outputs: [
      { ...output, file: 'Ishmael-135M-Q4_K_M.gguf', ftype: 'Q4_K_M', fallbacks: 180 },
      { ...output, file: 'Ishmael-135M-Q8_0.gguf', ftype: 'Q8_0', bytesDone: 53_000_000 },
    ],
  });
  expect(lines).toEqual([
    'model    Ishmael-135M (named after its folder) · llama · 272 tensors · 135 M weights',
    'plan     257 MiB to read · 2 threads · avx2',
    '  Ishmael-135M-Q4_K_M.gguf  101 MiB  6.17 bits per weight',
    '  Ishmael-135M-Q8_0.gguf    101 MiB  6.17 bits per weight  50.5 MiB already done',
    'note     180 of 272 tensors are too narrow for Q4_K_M, and get a larger type',
  ]);
});

test("shows each machine's share of the work in bytes and per cent", () => {
  const shares = [
    { peer: 'a', name: 'nas', tasks: 38, sourceBytes: 2_000_000 },
    { peer: 'b', name: 'tower', tasks: 108, sourceBytes: 6_000_000 },
  ];
  expect(renderPlacement({ type: 'placement', peers: shares })).toEqual([
    'shares of the work',
    '  nas    1.91 MiB  25 %',
    '  tower  5.72 MiB  75 %',
  ]);
  const peers = shares.map((share) => ({ ...share, leases: 1, units: 1, resultBytes: 1_000_000 }));
  const counts = { seconds: 1, sourceBytes: 1, sourceBytesRead: 1, unitsMade: 2, outputs: 1 };
  expect(renderWork({ type: 'done', ...counts, peers })).toEqual([
    'machine      read     made',
    'nas      1.91 MiB  977 KiB',
    'tower    5.72 MiB  977 KiB',
    '',
  ]);
});

test('the output head is not shown as a numbered layer', () => {
  const line = (from: number, to: number, hasHead?: true): string | undefined =>
    renderLayers({ type: 'layers', stages: [{ from, to, hasHead, names: ['nas'] }] })[1];
  expect([line(0, 30), line(0, 31, true), line(29, 31, true), line(30, 31, true)]).toEqual([
    '  layers 0 to 29  nas',
    '  layers 0 to 29 and the head  nas',
    '  layer 29 and the head  nas',
    '  the head  nas',
  ]);
});
