/** Checks whether llama.cpp is installed to try a GGUF with. */

import { spawnSync } from 'node:child_process';
import { type Finding, fine, found } from '../../proto/reports/doctor.ts';
import { codeOf } from '../../proto/system-faults.ts';

// It looks for graphics cards first.
const START_MS_MAX = 6000;
const INSTALL =
  'brew install llama.cpp, winget install llama.cpp, or a release from https://github.com/ggml-org/llama.cpp';

export async function* checkLlama(): AsyncIterable<Finding> {
  // llama.cpp's installer gives one program with subcommands.
  for (const program of ['llama-cli', 'llama-server', 'llama cli']) {
    const [name = '', ...args] = program.split(' ');
    const { error, status, signal, output } = spawnSync(name, [...args, '--version'], {
      encoding: 'utf8',
      timeout: START_MS_MAX,
      killSignal: 'SIGKILL',
    });
    if (codeOf(error) === 'ENOENT') continue;
    const said = (output ?? []).join('\n').trim();
    if (status === 0) {
      const version = /^version: (.{1,80})/m.exec(said)?.[1] ?? 'unknown';
      yield fine(`version ${version}; try a result with: ${program} -m FILE.gguf`);
    } else {
      const why = error?.message ?? signal ?? said.split('\n').at(-1)?.slice(0, 300);
      const hint = `install it again: ${INSTALL}`;
      yield found('llama-broken', `${program} does not start: ${why}`, { hint });
    }
    return;
  }
  yield found(
    'llama-missing',
    'neither llama-cli nor llama is in PATH; quantd itself does not need them',
    {
      hint: `to try a result here, install it: ${INSTALL}`,
    },
  );
}
