/** The outputs of a run as they grow, and the map of the model's tensors. */

import type { MapRow, OutputLine, RunView } from '../../proto/reports/overview.ts';
import { coverageText, fitsText, outputText, scoreText } from '../views/overview-view.ts';

/** @param hasResults whether the page shows the finished files as results, which it checks against the disk */
export function Files({ run, hasResults }: { run: RunView; hasResults: boolean }) {
  const coverage = coverageText(run);
  if (hasResults) return coverage ? <p class="quiet">Calibration: {coverage}</p> : null;
  return (
    <section aria-labelledby="files">
      <h2 id="files">Files of run {run.run}</h2>
      <ul class="rows">
        {run.outputs.map((output) => (
          <File key={output.file} output={output} />
        ))}
      </ul>
      {coverage && <p class="next quiet">Calibration: {coverage}</p>}
    </section>
  );
}

function File({ output }: { output: OutputLine }) {
  const { file, state, bytes, bytesDone } = output;
  return (
    <li>
      <div class="head">
        <h3>{file}</h3>
        <p class="quiet">{fitsText(output)}</p>
      </div>
      {state === 'grows' && <progress value={bytesDone} max={bytes} aria-label={file} />}
      <p class={state === 'sealed' ? 'sealed' : 'quiet'}>{outputText(output)}</p>
      {output.score && <p>{scoreText(output)}</p>}
    </li>
  );
}

const cellLabels: Readonly<Record<string, string>> = {
  o: 'waiting',
  w: 'in progress',
  '#': 'done',
};
const cellClasses: Readonly<Record<string, string>> = { ...cellLabels, w: 'begun' };

export function Tensors({ rows }: { rows: readonly MapRow[] }) {
  const all = rows.flatMap(({ cells }) => [...cells.replaceAll('.', '')]);
  const count = (cell: string): number => all.filter((one) => one === cell).length;
  const layers = Math.max(...rows.map(({ cells }) => cells.length));
  return (
    <section aria-labelledby="tensors">
      <h2 id="tensors">Tensors</h2>
      <div class="map" role="img" aria-label={`${count('#')} of ${all.length} tensors are done`}>
        {rows.map((row) => (
          <Row key={row.name} row={row} />
        ))}
        <span />
        <div class="ends">
          <span>layer 0</span>
          <span>{layers - 1}</span>
        </div>
      </div>
      <p class="key quiet">
        {['#', 'w', 'o']
          .filter((cell) => count(cell) > 0)
          .map((cell) => (
            <span key={cell}>
              <i class={cellClasses[cell]} /> {count(cell)} {cellLabels[cell]}
            </span>
          ))}
      </p>
    </section>
  );
}

function Row({ row: { name, cells } }: { row: MapRow }) {
  const titleOf = (cell: string, layer: number): string | undefined =>
    cellLabels[cell] && `${name}${cells.length > 1 ? `, layer ${layer}` : ''}: ${cellLabels[cell]}`;
  return (
    <>
      <span>{name}</span>
      <div>
        {[...cells].map((cell, layer) => (
          <i key={layer} class={cellClasses[cell]} title={titleOf(cell, layer)} />
        ))}
      </div>
    </>
  );
}
