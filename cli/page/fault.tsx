/** Shows what went wrong, and what to do next. */

import type { ComponentChildren } from 'preact';
import { placesIn } from '../../proto/fault.ts';
import { Icon } from './icon.tsx';
import { capitalize, type Failure, rewordHint, toSentence } from './wording.ts';

interface FaultProps {
  readonly fault: Failure;
  /** The controls that fix it. */
  readonly children?: ComponentChildren;
}

export function Fault({ fault, children }: FaultProps) {
  const [why, supported] = fault.why?.split('; supported: ') ?? [];
  // A licence to accept is a step on the way, not a mistake.
  const isStep = fault.hint.startsWith('accept its licence');
  const cause = [placesIn(fault).join(', '), why].filter(Boolean).join(': ');
  return (
    <div class={isStep ? 'fault gentle' : 'fault'}>
      <Icon name="warning" />
      <div>
        <div role="alert">
          <p>
            <b>{capitalize(fault.what)}</b> <span class="code">{fault.code}</span>
          </p>
          {cause && <p class="cause">{cause}</p>}
          <Hint text={rewordHint(fault.hint)} />
        </div>
        {supported && (
          <details>
            <summary>What is supported</summary>
            <p class="cause">{supported}</p>
          </details>
        )}
        {children}
      </div>
    </div>
  );
}

/** A licence becomes a link. A command at the end is set apart, and gets no full stop. */
function Hint({ text }: { text: string }) {
  const [, address, rest] = /^accept its licence at (https?:\/\/\S+)(, .*)/.exec(text) ?? [];
  if (address !== undefined) {
    return (
      <p>
        <a href={address} target="_blank" rel="noreferrer">
          Accept its licence
        </a>
        {rest}.
      </p>
    );
  }
  const [, lead, command] = /^(.*:) ((?:quantd|python|hf|sudo) [^:;]*)$/.exec(text) ?? [];
  if (lead === undefined) return <p>{toSentence(text)}</p>;
  return (
    <p>
      {capitalize(lead)} <code>{command}</code>
    </p>
  );
}
