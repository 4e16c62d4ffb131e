import { expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { Story } from './run-watch.ts';

const sight = (file: string, bytes: number, cells: string) => ({
  outputBytes: () => new Map([[file, bytes]]),
  tensors: () => [{ name: file, cells }],
});

test('a draft head has its own bytes and state, and the map stays that of the model', () => {
  const story = new Story();
  const outputs = ['m.gguf', 'mtp-m.gguf'].map((file) => ({ file, bytes: 100, bytesDone: 0 }));
  story.note({ type: 'plan', model: 'm', outputs } as unknown as RunEvent);
  story.see(sight('m.gguf', 90, '##'));
  expect(story.outputs('verify').map(({ state }) => state)).toEqual(['verifying', 'grows']);
  story.see(sight('mtp-m.gguf', 30, '#o'));
  expect(story.outputs('quantize').map(({ bytesDone }) => bytesDone)).toEqual([90, 30]);
  expect(story.tensors).toEqual([{ name: 'm.gguf', cells: '##' }]);
});
