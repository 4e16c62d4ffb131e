/** Open model: the model in a GGUF, and its checkpoint, without a daemon. */

import { openSource } from '../../daemon/adapters/disk/source/source-directory.ts';
import type { Checkpoint } from '../../daemon/core/checkpoint/checkpoint.ts';
import type { Model } from '../../daemon/core/models/family.ts';
import { describeGguf } from '../../daemon/core/models/from-gguf/gguf-model.ts';
import { checkpointOfGguf } from '../../daemon/roles/inputs/describe-source.ts';
import { openGguf } from '../../daemon/roles/inputs/open-gguf.ts';

export async function openModel(path: string): Promise<{ model: Model; checkpoint: Checkpoint }> {
  const source = await openSource(path, { hashFile: async () => new Uint8Array(32) });
  const model = describeGguf(await openGguf(source, source.named ?? ''));
  const checkpoint = await checkpointOfGguf(
    model,
    await source.list(),
    source,
    new AbortController().signal,
  );
  await source.close();
  return { model, checkpoint: checkpoint() };
}
