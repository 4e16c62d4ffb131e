/** Writes the files that Ollama reads from a repository (release/card/ollama-files.ts). */

import type { Report } from '../../../proto/events/events.ts';
import { useOf } from '../../core/advice/model-use.ts';
import { templateOf } from '../../core/calibration/vocabulary.ts';
import type { Model } from '../../core/models/family.ts';
import { ollamaFiles, PROBE } from '../../core/release/card/ollama-files.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { DigestedFolder } from './digested-folder.ts';
import { asFinding } from './release-documents.ts';

interface OllamaPlace {
  readonly folder: DigestedFolder;
  readonly report: Report;
}

export async function putOllama(
  model: Model,
  { folder, report }: OllamaPlace,
  { openTemplate }: Pick<RunPorts, 'openTemplate'>,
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
  for (const [file, text] of Object.entries(files ?? {})) await folder.put(file, text);
}
