/** Writes the files that Ollama reads from a repository (release/card/ollama-files.ts). */

import type { Report } from '../../../proto/events/events.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { useOf } from '../../core/advice/model-use.ts';
import { templateOf } from '../../core/calibration/vocabulary.ts';
import { hex } from '../../core/ids/unit-id.ts';
import type { Model } from '../../core/models/family.ts';
import { ollamaFiles, PROBE } from '../../core/release/card/ollama-files.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { type DigestedFolder, encoded } from './digested-folder.ts';
import { asFinding } from './release-documents.ts';
import type { InputPorts } from './release-inputs.ts';

interface OllamaPlace {
  readonly folder: DigestedFolder;
  readonly outDir: string;
  /** The release that was there before. */
  readonly existing: PureLock | undefined;
  readonly report: Report;
}

/** A file of the same name that quantd has not written is moved next to the folder. */
export async function putOllama(
  model: Model,
  { folder, outDir, existing, report }: OllamaPlace,
  { openTemplate, openFolder, sha256 }: Pick<RunPorts, 'openTemplate' | 'sha256'> & InputPorts,
): Promise<void> {
  if (model.shape.architecture !== 'gemma4' || useOf(model) !== 'chat') return;
  const prompt = await asFinding([], () => {
    const { chatTemplate = '', namedTexts } = templateOf(model);
    const opening = `{% set add_generation_prompt = true %}${chatTemplate}`;
    return openTemplate(opening, { namedTexts }).render(PROBE);
  });
  const files = ollamaFiles(prompt ?? '', model.general);
  if (files === undefined) {
    const text =
      "the release has no template for Ollama: the model's chat template is not Gemma 4's";
    report({ type: 'notice', text });
  }
  for (const [file, text] of Object.entries(files ?? {})) {
    const there = await folder.raw.read(file);
    const ours = [hex(sha256(encoded(text))), ...(existing?.files ?? []).map((old) => old.sha256)];
    if (there !== undefined && !ours.includes(hex(sha256(there)))) {
      await openFolder(`${outDir}.private`).write(file, there);
      report({
        type: 'notice',
        text: `replaced ${file}: your version is now in ${outDir}.private`,
      });
    }
    await folder.put(file, text);
  }
}
