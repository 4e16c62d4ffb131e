/** Keeps failed runs and failed imports at the top of the page, until they are resumed or dismissed. */

import type { PageResult } from '../../proto/page/answers.ts';
import type { ListedRun } from '../../proto/reports/overview.ts';
import { focusImports, PROGRAMS } from './imports.tsx';
import { RunRow } from './run.tsx';
import { capitalize } from './shared/sentences.ts';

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
          <FailedImport key={result.path} result={result} />
        ))}
      </ul>
    </section>
  );
}

/** Only points to the result, whose row stays where the user has pressed its button. */
function FailedImport({ result }: { result: PageResult }) {
  const { file, lastImport } = result;
  if (lastImport?.fault === undefined) return null;
  return (
    <li>
      <div class="head">
        <div>
          <h3>
            {file} <span>{`· import into ${PROGRAMS[lastImport.request.program]}`}</span>
          </h3>
          <p class="quiet">
            <span class="state failed">failed</span> {capitalize(lastImport.fault.what)}
          </p>
        </div>
        <div class="buttons actions">
          <button
            type="button"
            aria-label={`Show the import of ${file}`}
            onClick={() => focusImports(result)}
          >
            Show
          </button>
        </div>
      </div>
    </li>
  );
}
