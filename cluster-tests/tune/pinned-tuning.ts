/** A short tuning whose output must have the same bytes in every version and on every CPU. */

export const PINNED_TUNING = {
  source: 'fixtures/published/qwen3-moe',
  quantizeOptions: ['--type=BF16,Q2_K', '--name=m'],
  input: 'm-Q2_K.gguf',
  tuneOptions: ['--steps=12', '--ctx=64'],
  /** The digest of the file that 0.6.0 wrote. */
  sha256: '98da19dea3c6274e27ae2a3fff8ec7c505edb2f778747bb4e3f990f0541908f0',
};
