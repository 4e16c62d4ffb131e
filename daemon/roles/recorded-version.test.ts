import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runRequest } from '../../proto/requests/requests.ts';
import { openFolderFiles } from '../adapters/disk/folder-files.ts';
import { openSourceFile } from '../adapters/disk/source/source-directory.ts';
import { applyRecordedVersion } from './recorded-version.ts';
import { recordOutputs } from './runs/output-records.ts';
import type { RunPorts } from './runs/run-ports.ts';

// There is no `openSource`, since the lookup must not read the source.
const ports: Partial<RunPorts> = {
  openFolder: openFolderFiles,
  openFile: openSourceFile,
  sha256: (bytes) => createHash('sha256').update(bytes).digest(),
  splitPath: (path) => ({ directory: dirname(path), file: basename(path) }),
};

test.each([
  { kind: 'quantize', options: { types: ['Q8_0'] }, out: '', folder: '' },
  { kind: 'release', options: { types: ['Q8_0'] }, out: '', folder: 'M-GGUF' },
  { kind: 'convert', options: { type: 'F16' }, out: 'm.gguf', folder: '' },
])(
  'a repeated $kind keeps its version until its file is deleted',
  async ({ kind, options, out, folder }) => {
    const scratch = mkdtempSync(join(tmpdir(), 'quantd-recorded-'));
    onTestFinished(() => rmSync(scratch, { recursive: true }));
    const directory = join(scratch, folder);
    const lookUp = (fields: object = {}) => {
      const request = { kind, source: '/model', out: join(scratch, out), ...options, ...fields };
      return applyRecordedVersion(runRequest.parse(request), ports as RunPorts);
    };
    const first = await lookUp();
    expect(first.ports.command?.isRecorded).toBe(false);

    const earlier = { overwrite: false, compatVersion: '0.6.0' } as const;
    await recordOutputs(directory, [{ file: 'm.gguf' }], earlier, first.ports);
    expect((await lookUp()).request).toMatchObject(earlier);
    for (const file of ['m.gguf', '.quantd/m.gguf.runs']) writeFileSync(join(directory, file), 'x');
    expect((await lookUp()).request).toMatchObject(earlier);
    for (const other of [{ overwrite: true }, { source: '/other' }]) {
      expect((await lookUp(other)).request).not.toHaveProperty('compatVersion');
    }

    rmSync(join(directory, 'm.gguf'));
    expect((await lookUp()).request).not.toHaveProperty('compatVersion');
  },
);
