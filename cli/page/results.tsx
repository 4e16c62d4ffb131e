/** The files that runs have made, with their scores and the ways to use them. */

import { useState } from 'preact/hooks';
import type { ResultUsage, RunResult } from '../../proto/page/answers.ts';
import { commandLine, importCommand } from '../../proto/page/commands.ts';
import type { PageImport } from '../../proto/page/requests.ts';
import { bytesText } from '../../proto/sizes.ts';
import { errorChangeText } from '../format.ts';
import { sinceText } from '../views/overview-view.ts';
import { Copy } from './copy.tsx';
import { Fault } from './fault.tsx';
import { Icon, Spinner } from './icon.tsx';
import { findLine, type Output, runCommand } from './requests.tsx';
import { capitalize, needsName, toSentence } from './wording.ts';

const PROGRAMS = { ollama: 'Ollama', 'lm-studio': 'LM Studio' } as const;

function splitPath(path: string): { folder: string; file: string } {
  const at = path.lastIndexOf('/');
  return { folder: path.slice(0, at) || '/', file: path.slice(at + 1) };
}

/** The result of the latest run. */
export function LatestResult({ result }: { result: RunResult }) {
  const { path, bytes, score, gain, usage } = result;
  const [grade = '', ...remarks] = score?.verdict.split(': ') ?? [];
  return (
    <div class="result">
      <h3 class="file-name">
        <Icon name="file" /> {splitPath(path).file}
      </h3>
      <dl class="tiles">
        <Tile name="Size" value={bytesText(bytes)} detail="read back and verified" />
        {score && (
          <Tile
            name="Measured quality"
            value={capitalize(grade)}
            detail={[...remarks, `KL divergence ${score.kld.toPrecision(3)}`].join(' · ')}
          />
        )}
        {!score && <Tile name="Quality" value="Not measured" detail="only a best file is scored" />}
        {gain && (
          <Tile
            name="Gain"
            value={errorChangeText(gain.share)}
            detail={`than plain ${gain.plain}`}
          />
        )}
      </dl>
      {usage && <Imports result={result} usage={usage} isMain />}
      <Whereabouts result={result} />
    </div>
  );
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

export function EarlierResults({ results }: { results: readonly RunResult[] }) {
  return (
    <section aria-labelledby="results">
      <h2 id="results">Earlier results</h2>
      <ul class="rows">
        {results.map((result) => (
          <EarlierResult key={result.run} result={result} />
        ))}
      </ul>
    </section>
  );
}

function EarlierResult({ result }: { result: RunResult }) {
  const { path, bytes, ended, score, gain, usage } = result;
  const facts = [
    bytesText(bytes),
    score && `${score.verdict} (KL divergence ${score.kld.toPrecision(3)})`,
    gain && `${errorChangeText(gain.share)} than plain ${gain.plain}`,
    sinceText(ended),
  ];
  return (
    <li class="earlier">
      <div>
        <h3>{splitPath(path).file}</h3>
        <p class="quiet">{facts.filter(Boolean).join(' · ')}</p>
      </div>
      {usage ? (
        <Imports result={result} usage={usage} />
      ) : (
        <span class="badge bad">moved or deleted</span>
      )}
      <details>
        <summary>Folder and llama.cpp command</summary>
        <Whereabouts result={result} />
      </details>
    </li>
  );
}

function Whereabouts({ result: { path, usage } }: { result: RunResult }) {
  return (
    <>
      <Copy what={usage ? 'Folder' : 'The file is no longer in'} line={splitPath(path).folder} />
      {usage && <Copy what="Run it with llama.cpp" line={usage.command} />}
    </>
  );
}

interface ImportsProps {
  readonly result: RunResult;
  readonly usage: ResultUsage;
  readonly isMain?: boolean;
}

function Imports({ result: { run, path }, usage, isMain }: ImportsProps) {
  const [name, setName] = useState(usage.ollamaName);
  const [last, setLast] = useState<{ request: PageImport; output: Output }>();
  const isBusy = last !== undefined && !last.output.isOver;
  const start = (request: PageImport): void => {
    if (isBusy) return;
    setLast({ request, output: { lines: [], isOver: false } });
    void runCommand('import', request, (output) => setLast({ request, output }));
  };
  const requests: PageImport[] = [
    ...(name === undefined ? [] : [{ run, program: 'ollama', name } as const]),
    { run, program: 'lm-studio' },
  ];
  const fault = last?.output.fault;
  return (
    <>
      <div class="buttons">
        {requests.map((request) => (
          <button
            key={request.program}
            type="button"
            class={isMain ? 'main' : undefined}
            aria-label={
              isMain ? undefined : `Add to ${PROGRAMS[request.program]}: ${splitPath(path).file}`
            }
            aria-disabled={isBusy}
            onClick={() => start(request)}
          >
            <Icon name="plus" />
            Add to {PROGRAMS[request.program]}
          </button>
        ))}
      </div>
      <div class="import" role="status">
        {last && !fault && <ImportStatus {...last} path={path} />}
      </div>
      {fault && (
        <Fault fault={fault}>
          {last.request.program === 'ollama' && (needsName(fault) || name !== usage.ollamaName) && (
            <div class="field">
              <label for={`name-${run}`}>Name in Ollama</label>
              <input
                id={`name-${run}`}
                spellcheck={false}
                value={name}
                onInput={(event) => setName(event.currentTarget.value)}
                onKeyDown={(event) => event.key === 'Enter' && requests[0] && start(requests[0])}
              />
            </div>
          )}
        </Fault>
      )}
    </>
  );
}

interface ImportStatusProps {
  readonly request: PageImport;
  readonly output: Output;
  readonly path: string;
}

function ImportStatus({ request, output, path }: ImportStatusProps) {
  const program = PROGRAMS[request.program];
  const [imported, progress] = [findLine(output, 'imported'), findLine(output, 'progress')];
  const notices = output.lines.flatMap((line) => (line.type === 'notice' ? line.text : []));
  return (
    <div class={imported ? 'outcome good' : 'outcome'}>
      {imported ? (
        <p>
          <Icon name="check" />{' '}
          <b>{imported.changed ? `Added to ${program}.` : `It is already in ${program}.`}</b> Open{' '}
          {program} and choose <code>{imported.name}</code>.
        </p>
      ) : (
        <p>
          <Spinner /> Adding it to {program}. Keep this page open.
        </p>
      )}
      {!imported && progress && (
        <progress value={progress.bytesDone} max={progress.bytesTotal} aria-label="Import" />
      )}
      {notices.map((text) => (
        <p key={text}>{toSentence(text)}</p>
      ))}
      <p class="small quiet">
        The same in a terminal: <code>{commandLine(importCommand(request, path))}</code>
      </p>
    </div>
  );
}
