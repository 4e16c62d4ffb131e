/** Shows the remedies of a fault (proto/remedy.ts) as sentences, with their buttons and fields. */

import type { ComponentChildren } from 'preact';
import { exitCodes } from '../../../proto/fault.ts';
import { type Remedy, remedies } from '../../../proto/remedy.ts';
import type { RunJob } from '../../../proto/reports/run-lines.ts';
import { Copy } from './copy.tsx';
import { allowDefect, changeForm, type Form, focusField } from './form-address.tsx';
import { FreeSpace } from './free-space.tsx';
import { capitalize, type Failure, toSentence } from './sentences.ts';
import { TokenField } from './token-field.tsx';

export interface Situation {
  /** Repeats what has failed; absent if the user can simply press the same button again. */
  readonly onRetry?: (() => void) | undefined;
  /** The text of a button for `onRetry`; absent if the caller has its own. */
  readonly retryText?: string;
  /** The source of a run that has failed, which a remedy puts into the form. */
  readonly source?: string | undefined;
  /** Its other choices, which go there too. */
  readonly job?: RunJob | undefined;
}

const DOCTOR: Remedy = { kind: 'command', purpose: 'to find the cause', line: 'quantd doctor' };

/** If all advice is for a terminal, the exit code says what may help. */
export function listRemedies({ remedies: own = [], exit }: Failure): readonly Remedy[] {
  if (own.length > 0) return own;
  if (exit === exitCodes.input || exit === exitCodes.usage) return [remedies.model];
  return exit === exitCodes.network ? [remedies.retry] : [remedies.retry, DOCTOR];
}

export function hasRemedy(fault: Failure | undefined, kind: Remedy['kind']): boolean {
  return fault?.remedies?.some((remedy) => remedy.kind === kind) ?? false;
}

interface RemediesProps extends Situation {
  readonly fault: Failure;
  /** What went wrong, which a screen reader announces together with the sentences. */
  readonly children: ComponentChildren;
}

export function Remedies({ fault, children, onRetry, retryText, source, job }: RemediesProps) {
  const list = listRemedies(fault);
  const buttons = list.flatMap((remedy) => toButton(remedy, source, job) ?? []);
  if (onRetry && retryText) buttons.push({ text: retryText, act: onRetry });
  return (
    <>
      <div role="alert">
        {children}
        <p>
          {list.map((remedy, at) => (
            <Sentence key={at} remedy={remedy} isFirst={at === 0} />
          ))}
        </p>
      </div>
      {list.map(
        (remedy) =>
          remedy.kind === 'command' && (
            <Copy key={remedy.line} what={capitalize(remedy.purpose)} line={remedy.line} />
          ),
      )}
      {hasRemedy(fault, 'token') && onRetry && <TokenField onSaved={onRetry} />}
      {hasRemedy(fault, 'clean') && <FreeSpace />}
      {buttons.length > 0 && (
        <div class="buttons">
          {buttons.map(({ text, act }) => (
            <button key={text} type="button" onClick={act}>
              {text}
            </button>
          ))}
        </div>
      )}
    </>
  );
}

function Sentence({ remedy, isFirst }: { remedy: Remedy; isFirst: boolean }) {
  if (remedy.kind === 'licence') {
    return (
      <>
        <a href={remedy.url} target="_blank" rel="noreferrer">
          Accept its licence
        </a>
        {'. '}
      </>
    );
  }
  const text = describeRemedy(remedy, isFirst);
  return <>{text && `${toSentence(text)} `}</>;
}

function describeRemedy(remedy: Exclude<Remedy, { kind: 'licence' }>, isFirst: boolean): string {
  const or = isFirst ? '' : 'or ';
  switch (remedy.kind) {
    case 'token':
      return 'enter an access token below';
    case 'base':
      return `${or}name the base model that the adapter was trained on`;
    case 'model':
      return `${or}choose another model`;
    case 'source':
      return `${or}use ${remedy.label}`;
    case 'folder':
      return `${or}choose another folder`;
    case 'clean':
      return 'quantd can delete what earlier runs have left';
    case 'name':
      return `${or}choose another name`;
    case 'allow':
      return `you can ${isFirst ? '' : 'also '}make the file with this defect`;
    case 'retry':
      return isFirst ? 'try again' : 'then try again';
    case 'step':
      return remedy.text;
    case 'command':
    case 'terminal':
      return '';
  }
}

interface RemedyButton {
  readonly text: string;
  readonly act: () => void;
}

/** The field appears only when the model has been read. The focus follows, unless the user has moved it meanwhile. */
function focusFolder(): void {
  const observer = new MutationObserver(() => follow());
  const follow = (): void => {
    const field = document.getElementById('folder');
    const isWaiting = document.activeElement?.id === 'source';
    if (isWaiting) field?.focus();
    if (field !== null || !isWaiting) observer.disconnect();
  };
  requestAnimationFrame(() => {
    observer.observe(document.body, { childList: true, subtree: true });
    document
      .getElementById('source')
      ?.addEventListener('input', () => observer.disconnect(), { once: true });
    follow();
  });
}

function toForm({ type, isBest, base, allow, context, out }: RunJob): Form {
  return {
    type,
    effort: isBest ? 'best' : 'quick',
    base: base?.replace(/^hf:/, ''),
    allow: allow.join() || undefined,
    context: context?.toString(),
    folder: out,
  };
}

function toButton(
  remedy: Remedy,
  source: string | undefined,
  job: RunJob | undefined,
): RemedyButton | undefined {
  const inForm = (text: string, change: () => void): RemedyButton => ({
    text,
    act: () => {
      if (source !== undefined) changeForm({ model: source, ...(job && toForm(job)) });
      focusField('source');
      change();
    },
  });
  switch (remedy.kind) {
    case 'source':
      return inForm(`Use ${remedy.source}`, () => changeForm({ model: remedy.source }));
    case 'allow':
      return inForm('Accept the defect', () => allowDefect(remedy.code));
    case 'folder':
      return inForm('Choose another folder', focusFolder);
    case 'base':
      // The form shows the field by itself.
      if (source === undefined) return undefined;
      return inForm('Name the base model', () => changeForm({ base: '' }));
    default:
      return undefined;
  }
}
