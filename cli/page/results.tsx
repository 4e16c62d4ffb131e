/** The files that runs have made, with their scores and the ways to use them. */

import type { PageResult, RunResult } from '../../proto/page/answers.ts';
import { EXPERT_CACHE_VERSION } from '../../proto/reports/expert-cache.ts';
import { bytesText } from '../../proto/sizes.ts';
import { errorChangeText } from '../format.ts';
import { sinceText } from '../views/overview-view.ts';
import { Imports } from './imports.tsx';
import { Action } from './shared/action.tsx';
import { Copy } from './shared/copy.tsx';
import { Icon } from './shared/icon.tsx';
import { capitalize } from './shared/sentences.ts';

interface ResultProps {
  readonly result: PageResult;
  /** Reads the results again. */
  readonly onChange: () => void;
}

const STATES = {
  intact: 'read back and verified',
  checking: 'checking whether it has changed',
  changed: 'changed since it was made',
  missing: 'moved or deleted',
} as const;

function sizeText({ bytes, parts }: RunResult): string {
  return `${bytesText(bytes)}${parts > 1 ? ` in ${parts} parts` : ''}`;
}

/** A result of the latest run. */
export function LatestResult({ result, onChange }: ResultProps) {
  const { file, state, score, gain, usage } = result;
  const modelState = result.mmproj?.modelState ?? state;
  const [grade = '', ...remarks] = score?.verdict.split(': ') ?? [];
  return (
    <div class="result">
      <h3 class="file-name">
        <Icon name="file" /> {file} {modelState !== 'intact' && <StateBadge state={modelState} />}
      </h3>
      <Mmproj result={result} />
      {state === 'intact' && (
        <dl class="tiles">
          <Tile name="Size" value={sizeText(result)} detail={STATES.intact} />
          {score ? (
            <Tile
              name="Measured quality"
              value={capitalize(grade)}
              detail={[...remarks, `KL divergence ${score.kld.toPrecision(3)}`].join(' · ')}
            />
          ) : (
            <Tile
              name="Quality"
              value="Not measured"
              detail={
                result.isCutShort ? 'the run ended before a score' : 'only a best file is scored'
              }
            />
          )}
          {gain && (
            <Tile
              name="Gain"
              value={errorChangeText(gain.share)}
              detail={`than plain ${gain.plain}`}
            />
          )}
        </dl>
      )}
      {usage && <Imports result={result} onChange={onChange} isMain />}
      <Whereabouts result={result} />
    </div>
  );
}

/** The second file of a vision or audio model. */
function Mmproj({ result: { mmproj } }: { result: RunResult }) {
  if (mmproj === undefined || mmproj.modelState !== 'intact') return null;
  const { file, bytes, state } = mmproj;
  return (
    <>
      <p class="quiet second-file">
        With {file} ({bytesText(bytes)}), for pictures or sound{' '}
        {state !== 'intact' && <StateBadge state={state} />}
      </p>
      {(state === 'missing' || state === 'changed') && (
        <p class="quiet second-file">
          The model needs both files. Put this one back, or make the model again.
        </p>
      )}
    </>
  );
}

function StateBadge({ state }: Pick<RunResult, 'state'>) {
  return <span class={state === 'checking' ? 'badge' : 'badge bad'}>{STATES[state]}</span>;
}

function Tile({ name, value, detail }: { name: string; value: string; detail: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>
        <b>{value}</b> <span>{detail}</span>
      </dd>
    </div>
  );
}

interface EarlierResultsProps {
  readonly results: readonly PageResult[];
  readonly onChange: () => void;
}

export function EarlierResults({ results, onChange }: EarlierResultsProps) {
  return (
    <section aria-labelledby="results">
      <h2 id="results">Earlier results</h2>
      <ul class="rows">
        {results.map((result) => (
          <EarlierResult key={result.path} result={result} onChange={onChange} />
        ))}
      </ul>
    </section>
  );
}

function EarlierResult({ result, onChange }: ResultProps) {
  const { file, state, ended, score, gain, usage } = result;
  const facts = [
    sizeText(result),
    score && `${score.verdict} (KL divergence ${score.kld.toPrecision(3)})`,
    gain && `${errorChangeText(gain.share)} than plain ${gain.plain}`,
  ];
  const modelState = result.mmproj?.modelState ?? state;
  const shown = [...(state === 'intact' ? facts : []), sinceText(ended)];
  return (
    <li class="earlier">
      <div>
        <h3>{file}</h3>
        <p class="quiet">{shown.filter(Boolean).join(' · ')}</p>
        <Mmproj result={result} />
      </div>
      {usage && <Imports result={result} onChange={onChange} />}
      {(state === 'missing' || state === 'changed' || modelState === 'checking') && (
        <div class="buttons">
          {modelState !== 'intact' && <StateBadge state={modelState} />}
          {state !== 'checking' && (
            <Action
              path="forget"
              body={{ run: result.run, file }}
              label={`Remove from the list: ${file}`}
              onAnswer={onChange}
            >
              Remove from the list
            </Action>
          )}
        </div>
      )}
      <details>
        <summary>{usage ? 'Folder and llama.cpp command' : 'Folder'}</summary>
        <Whereabouts result={result} />
      </details>
    </li>
  );
}

function Whereabouts({ result: { path, state, usage } }: { result: RunResult }) {
  const folder = path.slice(0, path.lastIndexOf('/')) || '/';
  return (
    <>
      <Copy what={state === 'missing' ? 'It was saved in' : 'Folder'} line={folder} />
      {usage && <Copy what="Run it with llama.cpp" line={usage.command} />}
      {usage?.cacheCommand && (
        <Copy
          what={`Often faster, from llama.cpp ${EXPERT_CACHE_VERSION} on`}
          line={usage.cacheCommand}
        />
      )}
    </>
  );
}
