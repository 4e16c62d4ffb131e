/** Adds a result to Ollama or LM Studio. The daemon does the import, so any page shows how it goes. */

import { useState } from 'preact/hooks';
import { findOllamaNameProblem, typeTag } from '../../proto/file-names.ts';
import type { PageResult, ResultImport } from '../../proto/page/answers.ts';
import { commandLine, importCommand } from '../../proto/page/commands.ts';
import type { PageImport } from '../../proto/page/requests.ts';
import { Action } from './shared/action.tsx';
import { Fault } from './shared/fault.tsx';
import { Icon, Spinner } from './shared/icon.tsx';
import { Notes } from './shared/notes.tsx';
import { hasRemedy } from './shared/remedies.tsx';
import { post } from './shared/requests.tsx';
import type { Failure } from './shared/sentences.ts';

export const PROGRAMS = { ollama: 'Ollama', 'lm-studio': 'LM Studio' } as const;

const idOf = ({ run, file }: PageResult): string => `import-${run}-${encodeURIComponent(file)}`;

/** Moves the focus to the buttons that import a result, above its last import. */
export function focusImports(result: PageResult): void {
  const buttons = document.getElementById(idOf(result));
  buttons?.querySelector('button')?.focus({ preventScroll: true });
  buttons?.scrollIntoView({ block: 'center' });
}

interface ImportsProps {
  readonly result: PageResult;
  readonly isMain?: boolean;
  readonly onChange: () => void;
}

export function Imports({ result, isMain, onChange }: ImportsProps) {
  const { run, file, path, usage, lastImport } = result;
  const [refusal, setRefusal] = useState<Failure>();
  const isBusy = lastImport?.state === 'running';
  const start = async (request: PageImport): Promise<void> => {
    if (isBusy) return;
    setRefusal((await post('import', request)).fault);
    onChange();
  };
  const toOllama = (name: string): PageImport => ({ run, file, program: 'ollama', name });
  const rename = (name: string): void => {
    // The field is about to disappear.
    focusImports(result);
    void start(toOllama(name));
  };
  const afterAction = (): void => {
    // Its button is about to disappear.
    focusImports(result);
    onChange();
  };
  const lastName = lastImport?.request.program === 'ollama' ? lastImport.request.name : undefined;
  const requests: PageImport[] = [
    ...(usage?.ollamaName === undefined ? [] : [toOllama(lastName ?? usage.ollamaName)]),
    { run, file, program: 'lm-studio' },
  ];
  const fault = refusal ?? lastImport?.fault;
  return (
    <>
      <div id={idOf(result)} class="buttons">
        {requests.map((request) => (
          <button
            key={request.program}
            type="button"
            class={isMain ? 'main' : undefined}
            aria-label={isMain ? undefined : `Add to ${PROGRAMS[request.program]}: ${file}`}
            aria-disabled={isBusy}
            onClick={() => void start(request)}
          >
            <Icon name="plus" />
            Add to {PROGRAMS[request.program]}
          </button>
        ))}
        {isBusy && (
          <Action
            path="cancel-import"
            body={{ run, file }}
            label={`Cancel the import of ${file}`}
            onAnswer={afterAction}
          >
            Cancel
          </Action>
        )}
      </div>
      <div class="import" role="status">
        {lastImport && !fault && <ImportStatus status={lastImport} path={path} />}
      </div>
      {fault && (
        <Fault fault={fault}>
          {hasRemedy(fault, 'name') && (
            <NameField suggestion={`${usage?.ollamaName}:${typeTag(file)}`} onName={rename} />
          )}
          {!refusal && (
            <div class="buttons">
              <Action path="dismiss" body={{ run, file }} onAnswer={afterAction}>
                Dismiss
              </Action>
            </div>
          )}
        </Fault>
      )}
    </>
  );
}

function NameField({ suggestion, onName }: { suggestion: string; onName: (name: string) => void }) {
  const [name, setName] = useState(suggestion);
  const [problem, setProblem] = useState<string>();
  const submit = (): void => {
    const found = findOllamaNameProblem(name.trim());
    setProblem(found);
    if (found === undefined) onName(name.trim());
  };
  const id = `name-${suggestion}`;
  return (
    <div class="field">
      <label for={id}>Name in Ollama</label>
      <div class="field-row">
        <input
          id={id}
          spellcheck={false}
          value={name}
          aria-invalid={problem !== undefined}
          onInput={(event) => setName(event.currentTarget.value)}
          onKeyDown={(event) => {
            if (event.key !== 'Enter') return;
            // Otherwise the same key would press the button that gets the focus.
            event.preventDefault();
            submit();
          }}
        />
        <button type="button" class="main" onClick={submit}>
          Use this name
        </button>
      </div>
      {problem && <p role="alert">{problem}</p>}
    </div>
  );
}

function ImportStatus({ status, path }: { status: ResultImport; path: string }) {
  const { request, state, imported, progress, notices } = status;
  const program = PROGRAMS[request.program];
  if (state === 'cancelled') return <p class="caveat">The import into {program} was cancelled.</p>;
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
          <Spinner /> Adding it to {program}. You can close this page.
        </p>
      )}
      {!imported && progress && (
        <progress value={progress.bytesDone} max={progress.bytesTotal} aria-label="Import" />
      )}
      <Notes label="About this import" texts={notices} />
      <p class="small quiet">
        The same in a terminal: <code>{commandLine(importCommand(request, path))}</code>
      </p>
    </div>
  );
}
