/**
 * Goal: what a user types wrong, or has in the way, ends in a code, a reason and a hint.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { takeLock } from '../../daemon/adapters/disk/lock-file.ts';
import { spell, whoWeAre } from '../../daemon/adapters/disk/lock-owner.ts';
import { loadFileLock } from '../../daemon/adapters/native/kernels.ts';
import { addonPath } from '../support/built.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('command-line');
});
afterAll(() => scratch.remove());

const STRANGER = 54_321;
const SOURCE = 'fixtures/tiny-gemma4-k';
const at = (...parts: string[]): string => join(scratch.path, ...parts);

interface Refusal {
  readonly words: () => string[];
  readonly exit: number;
  readonly said: RegExp;
}

const refusals: Record<string, Refusal> = {
  'an unknown command': { words: () => ['quantise'], exit: 2, said: /Did you mean quantize/ },
  'a missing option': { words: () => ['quantize', SOURCE], exit: 2, said: /--out/ },
  'the words of llama-quantize': {
    words: () => ['quantize', 'in.gguf', 'out.gguf', 'Q4_K_M'],
    exit: 2,
    said: /\ntry: quantd quantize in\.gguf --type Q4_K_M --out out\.gguf\n/,
  },
  'a type that needs a matrix': {
    words: () => ['quantize', SOURCE, '--type', 'IQ2_XXS', '--calibration', 'none', '-o', at('a')],
    exit: 2,
    said: /QD-4107[\s\S]*--calibration default/,
  },
  'an unknown option': {
    words: () => ['quantize', SOURCE, '--type', 'Q8_0', '--out', 'x', '--tipe', 'F16'],
    exit: 2,
    said: /Did you mean --type/,
  },
  'the same, for a program': {
    words: () => ['quantize', SOURCE, '--tipe', 'F16', '--json'],
    exit: 2,
    said: /^\{.*"type":"fault".*"code":"QD-1002".*\}\n$/,
  },
  'an unknown type': {
    words: () => ['quantize', SOURCE, '--type', 'Q4KM', '--out', at('a')],
    exit: 2,
    said: /QD-4101.*[\s\S]*Q4_K_M/,
  },
  'a type twice': {
    words: () => ['quantize', SOURCE, '--type', 'Q4_K,Q4_K_M', '--out', at('a')],
    exit: 2,
    said: /QD-1101/,
  },
  'a quantized conversion': {
    words: () => ['convert', SOURCE, '--type', 'Q8_0', '--out', at('a.gguf')],
    exit: 2,
    said: /QD-1102/,
  },
  'a source that is not there': {
    words: () => ['quantize', at('nothing'), '--type', 'Q8_0', '--out', at('a')],
    exit: 4,
    said: /QD-6201/,
  },
  'a bad pattern': {
    words: () => [
      'quantize',
      SOURCE,
      '--type',
      'Q8_0',
      '--out',
      at('a'),
      '--tensor-type',
      '([=Q8_0',
    ],
    exit: 2,
    said: /QD-41\d\d/,
  },
  'a name that is a path': {
    words: () => ['quantize', SOURCE, '--type', 'Q8_0', '--out', at('a'), '--name', '../x'],
    exit: 2,
    said: /QD-1201/,
  },
  'too many threads': {
    words: () => ['quantize', SOURCE, '--type', 'Q8_0', '--out', at('a'), '--threads', '0'],
    exit: 2,
    said: /QD-1001/,
  },
  'too small a buffer': {
    words: () => [
      ...['quantize', SOURCE, '--type', 'Q8_0', '--out', at('a')],
      ...['--max-buffer-size', '63MiB'],
    ],
    exit: 2,
    said: /QD-1001[\s\S]*--ram is below 64MiB/,
  },
  'two bounds of memory': {
    words: () => [
      ...['quantize', SOURCE, '--type', 'Q8_0', '--out', at('a')],
      ...['--max-buffer-size', '64MiB', '--ram', '64MiB'],
    ],
    exit: 2,
    said: /--max-buffer-size.* cannot be used with .*--ram/,
  },
  'a file to inspect that is not there': {
    words: () => ['inspect', at('nothing.gguf')],
    exit: 4,
    said: /error\[QD-\d{4}\]/,
  },
};

test.each(Object.entries(refusals))('%s', async (_, { words: args, exit, said: output }) => {
  const run = await runQuantd(args());
  expect(run.stderr + run.stdout).toMatch(output);
  expect(run.code).toBe(exit);
  expect(existsSync(at('a')) ? readdirSync(at('a')).filter((f) => f !== '.quantd') : []).toEqual(
    [],
  );
});

test('--version prints the version, and the commit if built from a checkout', async () => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
  const { code, stdout } = await runQuantd(['--version']);
  const isCheckout = existsSync('.git');
  expect((await runQuantd(['-v'])).stdout).toBe(stdout);
  expect({ code, version: stdout.split(' ')[0]?.trim() }).toEqual({ code: 0, version });
  expect(/ \([0-9a-f]{7,}(-dirty)?\)\n$/.test(stdout)).toBe(isCheckout);
});

test('release --dry-run reports outputs and requirements, and writes nothing', async () => {
  const args = ['release', SOURCE, '--type', 'Q8_0', '--out', at('tried'), '--name', 'Tried'];
  const { stdout } = await mustRunQuantd([...args, '--dry-run']);
  expect(stdout).toContain(`release  ${at('tried')}/Tried-GGUF · `);
  expect(stdout).toMatch(/Tried-Q8_0\.gguf[\s\S]*\ntime +about /);
  expect(existsSync(at('tried'))).toBe(false);
});

test('a run succeeds with --max-buffer-size', async () => {
  const args = ['quantize', SOURCE, '--type', 'Q8_0', '--out', at('bounded'), '--json'];
  const run = await mustRunQuantd([...args, '--max-buffer-size', '64MiB']);
  expect(parseEvents(run).at(-1)).toMatchObject({ type: 'done', outputs: 1 });
});

test("does not touch another plan's output, an unrelated file or a locked directory", async () => {
  const out = at('taken');
  const quantize = (...more: string[]): string[] => [
    ...['quantize', SOURCE, '--type', 'Q8_0', '--out', out, '--name', 'k', '--json', ...more],
  ];
  await mustRunQuantd(quantize());
  const other = await runQuantd(quantize('--pure', '--tensor-type', 'attn_q=Q4_0'));
  expect(parseEvents(other).at(-1)).toMatchObject({ code: 'QD-6001', exit: 2 });

  writeFileSync(join(out, 'k-F16.gguf'), 'mine');
  const foreign = await runQuantd(quantize('--type', 'F16'));
  expect(parseEvents(foreign).at(-1)).toMatchObject({ code: 'QD-6002', file: 'k-F16.gguf' });

  const lock = await takeLock(join(out, '.quantd', 'lock'), loadFileLock(addonPath));
  const locked = await runQuantd(quantize()).finally(() => lock.release());
  expect(parseEvents(locked).at(-1)).toMatchObject({ code: 'QD-6103', exit: 3 });
  // A lock whose owner is gone is taken over.
  writeFileSync(join(out, '.quantd', 'lock'), spell({ ...whoWeAre(), pid: 999_999_999 }));
  await mustRunQuantd(quantize());
});

describe('insufficient disk space', () => {
  const canMount = process.platform === 'linux' && process.getuid?.() === 0;
  const reason = 'left out: mounting a small disk needs root on Linux';
  if (!canMount) console.log(reason);
  test.skipIf(!canMount && process.env['CI'] !== 'true')(
    'is reported before anything is written',
    async () => {
      const disk = at('disk');
      mkdirSync(disk);
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', disk]);
      try {
        const run = await runQuantd(['quantize', SOURCE, '--type', 'F32', '--out', disk, '--json']);
        expect(parseEvents(run).at(-1)).toMatchObject({ code: 'QD-6003', exit: 3 });
        expect(readdirSync(disk).filter((file) => file.endsWith('.gguf'))).toEqual([]);
      } finally {
        execFileSync('umount', ['--lazy', disk]);
      }
    },
  );
});

test('a daemon serves several commands, locks its data directory and appears in status', async () => {
  const data = at('data');
  const none = await runQuantd(['status', '--json'], { data });
  expect(none.code).toBe(3);
  expect(parseEvents(none)[0]).toMatchObject({ type: 'status', running: false });

  const daemon = await connectQuantd(data);
  try {
    const status = parseEvents(await mustRunQuantd(['status', '--json'], { data }))[0];
    expect(status).toMatchObject({ running: true, dataDirectory: data, runs: [] });
    const second = await runQuantd(['up'], { data });
    expect(second.code).toBe(3);
    const runs = ['Q8_0', 'Q4_0'].map((type) =>
      mustRunQuantd(['quantize', SOURCE, '--type', type, '--out', at(`daemon-${type}`)], { data }),
    );
    for (const run of await Promise.all(runs)) expect(run.stderr).not.toContain('started one');
    const busy = await daemon.client.status();
    expect(busy.runs).toEqual([]);
  } finally {
    await daemon.close();
  }
});

test('the daemon opens no network port', async () => {
  const data = at('data-ports');
  const daemon = await connectQuantd(data);
  try {
    const { pid } = await daemon.client.status();
    const sockets = execFileSync(
      'bash',
      ['-c', `ls -l /proc/${pid}/fd | grep -o 'socket:\\[[0-9]*\\]'`],
      {
        encoding: 'utf8',
      },
    );
    const inodes = new Set([...sockets.matchAll(/\d+/g)].map((match) => match[0]));
    const listening = ['tcp', 'tcp6', 'udp', 'udp6'].flatMap((table) =>
      execFileSync('cat', [`/proc/${pid}/net/${table}`], { encoding: 'utf8' })
        .split('\n')
        .slice(1)
        .filter((line) => inodes.has(line.trim().split(/\s+/)[9] ?? '')),
    );
    expect(inodes.size).toBeGreaterThan(0);
    expect(listening).toEqual([]);
  } finally {
    await daemon.close();
  }
});

test('rejects a malformed request', async () => {
  const data = at('data-request');
  const daemon = await connectQuantd(data);
  try {
    const broken = { kind: 'quantize', source: '/x', types: [], out: '' };
    const events = daemon.client.run(broken as never);
    await expect(events.next()).rejects.toMatchObject({ fault: { code: 'QD-7001' } });
  } finally {
    await daemon.close();
  }
});

test('another user cannot connect to the socket', async (context) => {
  context.skip(requireOrSkip('connecting as another user', whyNoRoot()));
  const folder = await makeScratch('stranger');
  const data = join(folder.path, 'data');
  const daemon = await connectQuantd(data);
  const connectAs = (uid: number): string => {
    const script = `process.setgid(${uid}); process.setuid(${uid});
      net.connect(process.argv[1], () => process.exit()).on('error', ({ code }) => console.log(code))`;
    const args = ['-e', script, join(data, 'api.sock')];
    return execFileSync(process.execPath, args, { encoding: 'utf8' }).trim() || 'connected';
  };
  try {
    // The socket must refuse by itself, even if its folder is open.
    for (const path of [folder.path, data]) chmodSync(path, 0o755);
    expect([connectAs(0), connectAs(STRANGER)]).toEqual(['connected', 'EACCES']);
    // Nothing but its mode kept the stranger out.
    chmodSync(join(data, 'api.sock'), 0o666);
    expect(connectAs(STRANGER)).toBe('connected');
  } finally {
    await daemon.close();
    await folder.remove();
  }
});

test('a data directory whose path is too long for a socket is refused with a reason', async () => {
  const data = at('d'.repeat(120));
  const run = await runQuantd(['quantize', SOURCE, '--type', 'Q8_0', '--out', at('b')], { data });
  expect(run.code).toBe(2);
  expect(run.stderr).toMatch(/QD-1001[\s\S]*too long/);
});

test('a stale socket is not mistaken for a running daemon', async () => {
  const data = at('data-stale');
  mkdirSync(data);
  const socket = join(data, 'api.sock');
  // A server that closes removes its socket; one that is killed cannot.
  const killed =
    "net.createServer().listen(process.argv[1], () => process.kill(process.pid, 'SIGKILL'))";
  spawnSync(process.execPath, ['-e', killed, socket]);
  expect(statSync(socket).isSocket()).toBe(true);
  await mustRunQuantd(['inspect', `${SOURCE}/model-00001-of-00002.safetensors`], { data });
});
