// Bench running: how fast llama.cpp runs some GGUFs on one thread, in turns. docs/internals/settings.md has results.
//   node scripts/bench/bench-running.mjs FILE…
import { basename, resolve } from 'node:path';
import { hasLlama, median, withLlama } from './bench-programs.mjs';

const [TURNS, ANSWER_TOKENS, PROMPT_TOKENS] = [3, 24, 32];
if (!hasLlama()) process.exit(3);
const prompt = Array.from({ length: PROMPT_TOKENS }, (_, at) => 100 + at);
// The first reads the weights into memory, and is left out.
const chunks = [[100], prompt, ...prompt.slice(0, ANSWER_TOKENS).map((token) => [token])];
const files = process.argv.slice(2).map((file) => ({ file, prompts: [], answers: [] }));
for (let turn = 0; turn < TURNS; turn++) {
  for (const { file, prompts, answers } of files) {
    const { cpuSeconds } = await withLlama(
      'forward/llama-forward-child.mjs',
      '/dev/null',
      (child, answer) => {
        child.send({ gguf: resolve(file), chunks, want: {}, threads: 1 });
        return answer();
      },
    );
    prompts.push(PROMPT_TOKENS / cpuSeconds[1]);
    answers.push(...cpuSeconds.slice(2).map((seconds) => 1 / seconds));
  }
}
for (const { file, prompts, answers } of files) {
  const [reading, writing] = [prompts, answers].map((all) => median(all).toFixed(1));
  console.log(`${basename(file)}  prompt ${reading}, answer ${writing} tokens a CPU second`);
}
