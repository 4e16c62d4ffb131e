/**
 * Real model: a small published model that tests fetch by its name, where its hub can be reached.
 *
 *   what is tested ──▶ isWithoutRealModel ──▶ left out with the reason, or not
 *
 *   describe.skipIf(await isWithoutRealModel('the forward pass'))('…', () => …)
 *
 * Read next: real-hub.test.ts.
 */

import process from 'node:process';

/** 135 million weights of the Llama architecture in one BF16 file of 269 MB. */
export const REAL_MODEL = 'HuggingFaceTB/SmolLM2-135M-Instruct';

/** The hub that this machine's user names, as the program takes it. */
export const HUB = process.env['HF_ENDPOINT'] || 'https://huggingface.co';

// A hub answers this in far less than a second; the rest is for a busy machine.
const ANSWER_MS_MAX = 15_000;

/** Whether to leave `what` out because the model cannot be had here; the reason is printed. */
export async function isWithoutRealModel(what: string): Promise<boolean> {
  const reason = await whyNoRealModel();
  if (reason !== undefined) console.warn(`${what}: left out, ${reason}`);
  return reason !== undefined;
}

async function whyNoRealModel(): Promise<string | undefined> {
  const address = `${HUB}/${REAL_MODEL}/resolve/main/config.json`;
  try {
    const signal = AbortSignal.timeout(ANSWER_MS_MAX);
    const { ok, status } = await fetch(address, { method: 'HEAD', signal });
    return ok ? undefined : `${address} answers with status ${status}`;
  } catch (error) {
    const { cause = error } = error as Error;
    return `${address} cannot be reached: ${cause instanceof Error ? cause.message : cause}`;
  }
}
