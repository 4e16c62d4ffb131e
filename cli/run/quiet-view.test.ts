/** Goal: a quiet run has one bar that never shrinks, and keeps its warnings. Method: made-up events and time. */

import { expect, onTestFinished, test, vi } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { QuietView } from './quiet-view.ts';
import type { Bar } from './screen.ts';

function openView() {
  const [bars, printed, passed]: [string[], string[], RunEvent[]] = [[], [], []];
  const write = (text: string) => printed.push(...text.trimEnd().split('\n'));
  const out = { write, columns: 80 } as unknown as NodeJS.WriteStream;
  const bar = Object.assign((text: string) => bars.push(text), { clear: () => undefined });
  const full = { show: (event: RunEvent) => passed.push(event), end: () => undefined };
  const screen = { out, err: out, json: false, machine: 'desk' };
  return { view: new QuietView(screen, bar as unknown as Bar, full), bars, printed, passed };
}

test('the progress bar covers the whole run, excluding time in the queue', () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  const { view, bars } = openView();
  view.show({ type: 'waits', behind: [3] });
  for (const [now, stage, secondsLeft] of [
    [500, 'fingerprint', undefined],
    [525, 'search', 75],
    [530, 'measure', 270],
    [590, 'score', 10],
  ] as const) {
    vi.setSystemTime(1000 * now);
    const done = { bytesDone: 1, bytesTotal: 2, bytesPerSecond: 1 };
    view.show({ type: 'progress', stage, secondsLeft, ...done });
  }
  expect(bars).toEqual([
    'waiting behind run 3 (quantd runs)',
    'hashing the source: 50 %',
    '[######..................]  25 % · 1 m 15 s left · searching for a mix',
    '[######..................]  26 % · 4 m 30 s left · calibrating',
    '[######################..]  90 % · 10 s left · scoring',
  ]);
});

test('shows each notice once, drops details, and ends with the file and the next command', () => {
  const { view, printed, passed } = openView();
  const notice = { type: 'notice', text: 'mind this' } as const;
  const path = `${process.cwd()}/out/M-Q8_0.gguf`;
  const output = { type: 'output', file: 'M-Q8_0.gguf', path, bytes: 2048 };
  const events = [notice, { type: 'placement', peers: [] }, notice, output, output];
  for (const event of [...events, { type: 'done', seconds: 12 }]) view.show(event as RunEvent);
  expect(passed).toEqual([notice]);
  expect(printed).toEqual([
    'file     out/M-Q8_0.gguf · 2.00 KiB',
    'import   quantd import out/M-Q8_0.gguf --ollama m',
  ]);
});

test.each([
  ['done', []],
  ['fault', ['ready', 'fault']],
  ['placement', ['ready']],
])('prints a finished file only if the run ends without a summary: %s', (type, expected) => {
  const { view, bars, passed } = openView();
  const file = {
    file: 'M.gguf',
    path: '/out/M.gguf',
    bytes: 2048,
    run: 'llama-cli -m /out/M.gguf',
  };
  for (const each of ['output', 'ready', type]) view.show({ type: each, ...file } as RunEvent);
  view.end();
  expect(bars.at(-1)).toContain('run      llama-cli -m /out/M.gguf');
  expect(passed.map((event) => event.type)).toEqual(expected);
});

test('says what other machines have contributed', () => {
  const { view, printed, passed } = openView();
  const events = [
    { type: 'output', file: 'M.gguf', path: '/out/M.gguf', bytes: 2048 },
    { type: 'done', contribution: { passes: 0.744, quantizing: 0.7 } },
  ];
  for (const event of events) view.show(event as RunEvent);
  expect(passed).toEqual([]);
  expect(printed).toContain(
    'cluster  other machines did 74 % of the inference and 70 % of the quantizing',
  );
});

test('leaves the ending of a converted adapter to the full view', () => {
  const { view, printed, passed } = openView();
  const events = [{ type: 'copy' }, { type: 'copied' }, { type: 'done' }];
  for (const event of events) view.show(event as RunEvent);
  expect(passed).toEqual(events);
  expect(printed).toEqual([]);
});

test('explains an oversized file, and shows the memory and GPU advice', () => {
  const { view, printed } = openView();
  const file = { file: 'M.gguf', path: '/out/M.gguf', bytes: 2048 };
  const onGpu = { gpuBytes: 3072, cpuBytes: 1024 };
  const events = [
    { type: 'plan', tensors: 40, outputs: [{ ...file, ftype: 'Q2_K', fallbacks: 13 }] },
    { type: 'output', ...file },
    { type: 'recommendation', ...file, run: 'llama-cli', memoryBytes: 4096, context: 512, onGpu },
    { type: 'done' },
  ];
  for (const event of events) view.show(event as RunEvent);
  expect(printed).toContain(
    'note     13 of 40 tensors are too narrow for Q2_K, and get a larger type',
  );
  expect(printed).toContain('memory   4.00 KiB with a context of 512 tokens');
  expect(printed).toContain(
    'gpu      roughly 3.00 KiB of VRAM and 1.00 KiB of RAM, with all layers on a GPU',
  );
});

test('ends with the command for the plain type if the mix is no better', () => {
  const { view, printed } = openView();
  const file = { file: 'M.gguf', path: '/out/M.gguf', bytes: 2048 };
  const plain = { name: 'Q4_K_M', kld: { value: 0.01 } };
  const plainArgs = ['quantize', '/my model', '--type', 'Q4_K_M', '--out', '/out'];
  const advice = { run: 'llama-cli', memoryBytes: 1, kld: { value: 0.02 }, plain, plainArgs };
  const events = [
    { type: 'output', ...file },
    { type: 'recommendation', ...file, ...advice },
    { type: 'done' },
  ];
  for (const event of events) view.show(event as RunEvent);
  expect(printed.at(-1)).toBe("make     quantd quantize '/my model' --type Q4_K_M --out /out");
});

test.each([
  [0.92, 'gain     8.0 % less error on the scoring text', true],
  [1.03, 'warning  3.0 % more error on the scoring text', false],
])(
  'the tuning summary starts with the change in error (ratio %d)',
  (ratio, line, isRecommended) => {
    const { view, printed } = openView();
    const tuned = { step: 8, gain: { value: 0.57, error: 0.01 } };
    const scores = [1, ratio].map((value) => ({
      type: 'score',
      all: { kld: { value, error: 0.01 } },
    }));
    const events = [{ type: 'tuned', path: '/out/M.gguf', tuned }, ...scores, { type: 'done' }];
    for (const event of events) view.show(event as RunEvent);
    expect(printed[0]).toBe(line);
    expect(printed[1]).toContain('57.0 ± 1.0 %');
    expect(printed.some((each) => each.startsWith('import'))).toBe(isRecommended);
  },
);
