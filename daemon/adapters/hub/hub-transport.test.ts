/** Goal: a transfer that waits for the limit on bandwidth is not taken for a dead connection. Method: fake timers. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { HubTransport } from './hub-transport.ts';

const URL_TEXT = 'http://127.0.0.1';

test('a request and its response may each wait for the limit longer than a connection may be silent', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const pace = vi.fn(() => new Promise<void>((resolve) => setTimeout(resolve, 100_000)));
  const echo = vi.fn<typeof fetch>(
    async (_, init) => new Response(await new Response(init?.body).bytes()),
  );
  const bandwidth = { upload: pace, download: pace };
  const transport = new HubTransport({
    url: new URL(URL_TEXT),
    repository: '',
    send: echo,
    bandwidth,
  });
  const body = 'x'.repeat(600_000);
  const sending = transport.sendWhole(URL_TEXT, { method: 'POST', body });
  await vi.advanceTimersByTimeAsync(401_000);
  expect(echo).toHaveBeenCalledOnce();
  expect(await (await sending).text()).toBe(body);
  // The request leaves in three chunks, and the response arrives in one.
  expect(pace).toHaveBeenCalledTimes(4);
});
