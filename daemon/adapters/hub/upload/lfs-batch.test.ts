import { expect, test } from 'vitest';
import { throughEndpoint } from './lfs-batch.ts';

test('only addresses of huggingface.co itself go through a custom endpoint', () => {
  const mirror = 'http://127.0.0.1:1/hf';
  expect(throughEndpoint('https://huggingface.co/api/done?a=1', mirror)).toBe(
    `${mirror}/api/done?a=1`,
  );
  for (const url of ['https://huggingface.co.example/x', 'https://s3.example/huggingface.co/x'])
    expect(throughEndpoint(url, mirror)).toBe(url);
});
