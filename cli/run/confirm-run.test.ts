/**
 * Goal: who sits at a terminal is asked before a run that takes long, and nobody else.
 * Method: a daemon that answers as the test says, and streams that are terminals or are not.
 */

import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import type { RunPreview } from '../../proto/events/preview.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { confirmRun, whyAsked } from './confirm-run.ts';

const quantize = { kind: 'quantize', source: '/x', types: ['Q8_0'], dryRun: false } as never;

function estimateOf(seconds: number | null): RunEvent {
  return {
    ...{
      type: 'estimate',
      sourceBytes: 1,
      outputBytes: 1,
      downloadBytes: 0,
      fetchBytes: 0,
      peers: [],
      weak: [],
    },
    ...{ stages: [], seconds, faults: [], basis: ['at a guess'] },
  };
}

interface TypeChoice {
  readonly request?: RunRequest;
  readonly events?: readonly RunEvent[];
  readonly answer?: string;
  readonly isTerminal?: boolean;
  readonly json?: boolean;
  readonly isQuiet?: boolean;
}

async function ask({
  request = quantize,
  events = [],
  answer,
  isTerminal = true,
  json,
  isQuiet,
}: TypeChoice) {
  const stream = (): PassThrough & { isTTY?: boolean } => new PassThrough();
  const [input, out, err] = [stream(), stream(), stream()];
  for (const each of [input, out, err]) each.isTTY = isTerminal;
  const asked: RunRequest[] = [];
  const client = {
    async *run(body: RunRequest) {
      asked.push(body);
      yield* events;
    },
  };
  if (answer === undefined) input.end();
  else input.write(answer);
  const terminal = { in: input, out, err, json: json ?? false, isQuiet } as never;
  const mayGoOn = await confirmRun(client, request, terminal);
  return {
    mayGoOn,
    asked,
    shown: String(out.read(out.readableLength) ?? ''),
    said: String(err.read(err.readableLength) ?? ''),
  };
}

test('a long run shows its estimate and starts only after confirmation', async () => {
  const events = [estimateOf(601)];
  const yes = await ask({ events, answer: 'y\n' });
  expect(yes.mayGoOn).toBe(true);
  expect(yes.asked).toMatchObject([{ kind: 'quantize', dryRun: true }]);
  expect(yes.shown).toContain('about 10 m 01 s');
  expect(yes.said).toContain('this takes about 10 minutes: continue? [y/N]');
  expect((await ask({ events, answer: 'Yes\n' })).mayGoOn).toBe(true);
  for (const answer of ['n\n', '\n', 'yeah\n', undefined]) {
    const no = await ask({ events, ...(answer === undefined ? {} : { answer }) });
    expect(no.mayGoOn).toBe(false);
  }
});

test('the question names the file, its quality and speed, and a better choice', async () => {
  const preview: RunPreview = {
    files: [
      { name: 'Q2_K_MIXR', bitsPerWeight: 2.72, verdict: 'a large loss', relativeSpeed: 2.14 },
    ],
    alternatives: [{ reason: 'Q4_K_M loses less', args: ['quantize', '/x', '--type', 'Q4_K_M'] }],
  };
  const events = [{ type: 'plan', preview } as RunEvent, estimateOf(7200)];
  const { said } = await ask({ events, isQuiet: true });
  expect(said).toContain(
    [
      'makes    Q2_K_MIXR · 2.7 bits · a large loss · 2.1× the speed of Q4_K_M',
      'instead  Q4_K_M loses less',
      'make     quantd quantize /x --type Q4_K_M\n',
    ].join('\n'),
  );
  expect(said).toContain('this takes about 2 hours');
});

test('only long or large runs need confirmation, and the prompt says why', () => {
  const why = (seconds: number | null, sourceBytes: number): string | undefined =>
    whyAsked({ seconds, sourceBytes, outputBytes: 0 });
  expect([600, 601].map((seconds) => why(seconds, 1e12))).toEqual([
    ...[undefined, 'this takes about 10 minutes'],
  ]);
  expect(why(null, 3e8)).toBeUndefined();
  expect(why(null, 2e10)).toMatch(/^this reads and writes 18.6 GiB, .* unknown$/);
});

test('does not prompt for a short run or a refused one', async () => {
  for (const events of [[estimateOf(600)], [estimateOf(null)], []]) {
    const short = await ask({ events });
    expect(short).toMatchObject({ mayGoOn: true, shown: '' });
    expect(short.said).not.toContain('continue?');
  }
});

test('an error while planning starts on a cleared line', async () => {
  const err = Object.assign(new PassThrough(), { isTTY: true });
  const client = { run: () => expect.fail('the daemon is gone') };
  const terminal = { in: { isTTY: true }, err, json: false } as never;
  await expect(confirmRun(client, quantize, terminal)).rejects.toThrow('the daemon is gone');
  expect(String(err.read(err.readableLength))).toBe('planning\r\u001b[2K');
});

test('does not prompt without a terminal, with --json, for a dry run or for a conversion', async () => {
  const events = [estimateOf(1e6)];
  const dry = { ...(quantize as object), dryRun: true } as never;
  const convert = { kind: 'convert', source: '/x', type: 'BF16', out: '/y' } as never;
  const ways: TypeChoice[] = [
    { isTerminal: false },
    { json: true },
    { request: dry },
    { request: convert },
  ];
  for (const way of ways) {
    expect(await ask({ events, ...way })).toMatchObject({ mayGoOn: true, asked: [], said: '' });
  }
});

test('a release is planned as a release, since its outputs may be split differently', async () => {
  const release = { kind: 'release', source: '/x', types: ['Q8_0'] } as never;
  const { asked } = await ask({ request: release, events: [estimateOf(1)] });
  expect(asked).toEqual([
    { kind: 'release', source: '/x', types: ['Q8_0'], dryRun: true, isStrict: true },
  ]);
});
