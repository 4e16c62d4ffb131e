import { expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { RunState } from './run-watch.ts';

const snapshot = (file: string, bytes: number, cells: string) => ({
  outputBytes: () => new Map([[file, bytes]]),
  tensors: () => [{ name: file, cells }],
});

test('a draft head has its own bytes and state, and the map stays that of the model', () => {
  const history = new RunState();
  const outputs = ['m.gguf', 'mtp-m.gguf'].map((file) => ({ file, bytes: 100, bytesDone: 0 }));
  history.note({ type: 'plan', model: 'm', outputs } as unknown as RunEvent);
  history.see(snapshot('m.gguf', 90, '##'));
  expect(history.outputs('verify').map(({ state }) => state)).toEqual(['verifying', 'grows']);
  history.see(snapshot('mtp-m.gguf', 30, '#o'));
  expect(history.outputs('quantize').map(({ bytesDone }) => bytesDone)).toEqual([90, 30]);
  expect(history.tensors).toEqual([{ name: 'm.gguf', cells: '##' }]);
});

test('a finished run has its recommended file, the chat command and the gain', () => {
  const history = new RunState();
  const file = { path: '/out/m.gguf', run: 'llama-cli -m /out/m.gguf' };
  const scores = { kld: { value: 0.25 }, plain: { name: 'Q2_K', kld: { value: 1 } } };
  history.note({ type: 'recommendation', ...file, ...scores } as RunEvent);
  expect(history.result).toEqual({ ...file, gain: { plain: 'Q2_K', share: 0.75 } });
});
