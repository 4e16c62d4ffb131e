/**
 * Returns what llama.cpp's `--fit` puts into VRAM and RAM, from the answers in fixtures/llama-fit.json.
 *
 * To record them again, install Debian's mesa-vulkan-drivers and, outside this project,
 * @node-llama-cpp/linux-x64-vulkan 3.22.3. Then run fit.test.ts with QUANTD_VULKAN_LIBRARIES set to the folder
 * that has its libllama.
 */

import { execFile } from 'node:child_process';
import { readFile, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { GgufLayout } from '../../daemon/core/gguf/layout.ts';

const run = promisify(execFile);
const nearby = (path: string): string => fileURLToPath(new URL(path, import.meta.url));
const ANSWERS = nearby('../../fixtures/llama-fit.json');

interface Question {
  readonly file: string;
  readonly layout: GgufLayout;
  readonly freeMib: number;
  readonly context: number;
}

interface Answer {
  readonly vramMib: number;
  readonly ramMib: number;
}

export async function llamaFit(question: Question, scratch: string): Promise<Answer> {
  const { file, layout, freeMib, context } = question;
  const weightsMib = Math.round((layout.fileBytes - layout.dataStart) / 1024 ** 2);
  const key = `${file} of ${weightsMib} MiB, ${freeMib} MiB free, context ${context}`;
  const answers: Record<string, Answer> = JSON.parse(await readFile(ANSWERS, 'utf8'));
  const { QUANTD_VULKAN_LIBRARIES: libraries } = process.env;
  if (libraries !== undefined) {
    answers[key] = await askLlama(question, libraries, scratch);
    await writeFile(ANSWERS, `${JSON.stringify(answers, null, 2)}\n`);
  }
  const answer = answers[key];
  if (answer === undefined) throw new Error(`no answer is recorded for ${key}: see llama-fit.ts`);
  return answer;
}

/** llama.cpp reads only the header, so the weights are a hole. */
async function askLlama(
  { file, layout, freeMib, context }: Question,
  libraries: string,
  scratch: string,
): Promise<Answer> {
  const [gguf, card] = [join(scratch, file), join(scratch, 'mock-card.so')];
  await writeFile(gguf, layout.header);
  await truncate(gguf, layout.fileBytes);
  await run('cc', ['-shared', '-fPIC', '-o', card, nearby('mock-card.c')]);
  const env = {
    ...process.env,
    LD_PRELOAD: card,
    CARD_MIB: String(freeMib),
    GGML_VK_VISIBLE_DEVICES: '0',
  };
  const args = [nearby('fit-child.mjs'), libraries, gguf, String(context)];
  const { stderr } = await run(process.execPath, args, { env, maxBuffer: Infinity });
  const lastNumber = (pattern: RegExp): number => Number([...stderr.matchAll(pattern)].at(-1)?.[1]);
  return {
    vramMib: lastNumber(/- Vulkan0 .*\+ \( *(\d+) =/g),
    ramMib: lastNumber(/- Host +\| +(\d+) =/g),
  };
}
