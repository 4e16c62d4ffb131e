/** Keeps failed runs and failed imports at the top of the page, until they are resumed or dismissed. */

import type { PageResult } from '../../proto/page/answers.ts';
import type { ListedRun } from '../../proto/reports/overview.ts';
import { EarlierResult } from './results.tsx';
import { RunRow } from './run.tsx';

interface AttentionProps {
  readonly failures: readonly ListedRun[];
  /** The results whose import has failed. */
  readonly results: readonly PageResult[];
  readonly onChange: () => void;
}

export function Attention({ failures, results, onChange }: AttentionProps) {
  if (failures.length + results.length === 0) return null;
  return (
    <section class="attention" aria-labelledby="attention">
      <h2 id="attention">Needs your attention</h2>
      <ul class="rows">
        {failures.map((line) => (
          <RunRow key={line.run} line={line} onDismiss={onChange} />
        ))}
        {results.map((result) => (
          <EarlierResult key={result.path} result={result} onChange={onChange} />
        ))}
      </ul>
    </section>
  );
}
