/** Shows an import as text, or as the events of a run. */

import { basename } from 'node:path';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { writeLines, writeWrapped } from '../format.ts';
import { withProgramName } from '../program-name.ts';
import type { Bar, Screen } from '../run/screen.ts';
import { jsonView, PLAIN_INTERVAL_MS } from '../run/show-run.ts';
import { renderProgress } from '../views/run-view.ts';
import { hasJinja } from './ollama.ts';
import type { Imported, ImportView } from './target.ts';

export type ImportScreen = Pick<Screen, 'out' | 'err' | 'json' | 'isQuiet'>;

export function eventView(screen: ImportScreen): ImportView {
  const { show } = jsonView(screen);
  return {
    note: (text) => show({ type: 'notice', text }),
    progress: show,
    step: () => undefined,
  };
}

export function textView({ out, err }: ImportScreen, bar: Bar | undefined): ImportView {
  let shownMs = Date.now();
  return {
    note: (text) => {
      bar?.clear();
      writeWrapped(out, [`note     ${withProgramName(text)}`]);
    },
    progress: (event) => {
      bar?.(renderProgress(event, err.columns || 80));
      if (bar !== undefined || Date.now() - shownMs < PLAIN_INTERVAL_MS) return;
      shownMs = Date.now();
      writeLines(err, [renderProgress(event, 200)]);
    },
    step: (text) => bar?.(text),
  };
}

const formatTexts = {
  jinja: "chosen by Ollama from the file's template",
  renderer: "Ollama's own, which matches the file's template",
  template: "translated from the file's template",
  none: 'none',
} as const;

/** @param isQuiet after a quiet run, which has named the file */
export function renderImported(
  imported: Imported,
  { use }: GgufModelReport,
  isQuiet = false,
): string[] {
  const { program, name, file, mmproj, changed, version, chatFormat, folder } = imported;
  // Ollama has no interactive mode for a model that embeds.
  const text = use === 'embedding' ? ' "Text to embed"' : '';
  const run =
    program === 'ollama'
      ? `run      ollama run ${name}${text}`
      : `run      choose ${name} in LM Studio`;
  const lacksTools = chatFormat === 'template' && use === 'chat';
  if (isQuiet) return [...(lacksTools ? [`note     ${toolsText(version)}`] : []), run];
  const files = [file, mmproj ?? []].flat().map((path) => basename(path));
  const place = program === 'ollama' ? `Ollama ${version} as ${name}` : folder;
  return [
    `imported ${files.join(' and ')} into ${place}${changed ? '' : ' · already up to date'}`,
    ...(chatFormat && use === 'chat' ? [`format   ${formatTexts[chatFormat]}`] : []),
    ...(lacksTools ? [`note     ${toolsText(version)}`] : []),
    run,
  ];
}

/** A newer Ollama gets our template only if its own choice gave other prompts. */
function toolsText(version = ''): string {
  return hasJinja(version)
    ? 'tool calling does not work with this model in Ollama'
    : 'tool calling needs Ollama 0.30';
}
