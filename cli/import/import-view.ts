/** Shows an import as text, or as the events of a run. */

import { basename } from 'node:path';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { wrapped, writeLines } from '../format.ts';
import { type Bar, jsonView, PLAIN_INTERVAL_MS, type Screen } from '../run/show-run.ts';
import { renderProgress } from '../views/run-view.ts';
import type { Imported, ImportView } from './target.ts';

export type ImportScreen = Pick<Screen, 'out' | 'err' | 'json'>;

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
      writeLines(out, wrapped(`note     ${text}`, out.columns, ' '.repeat(9)));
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
  template: "translated from the file's template, without tools",
  none: 'none',
} as const;

export function renderImported(imported: Imported, { use }: GgufModelReport): string[] {
  const { program, name, file, mmproj, changed, version, chatFormat, folder } = imported;
  const files = [file, mmproj ?? []].flat().map((path) => basename(path));
  const place = program === 'ollama' ? `Ollama ${version} as ${name}` : folder;
  return [
    `imported ${files.join(' and ')} into ${place}${changed ? '' : ' · already up to date'}`,
    ...(chatFormat && use === 'chat' ? [`format   ${formatTexts[chatFormat]}`] : []),
    program === 'ollama' ? `run      ollama run ${name}` : `run      choose ${name} in LM Studio`,
  ];
}
