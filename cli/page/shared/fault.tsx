/** Shows what went wrong, and what to do next. */

import type { ComponentChildren } from 'preact';
import { placesIn } from '../../../proto/fault.ts';
import { Icon } from './icon.tsx';
import { listRemedies, Remedies, type Situation } from './remedies.tsx';
import { capitalize, type Failure } from './sentences.ts';

interface FaultProps extends Situation {
  readonly fault: Failure;
  /** The fields and buttons that only the caller can offer. */
  readonly children?: ComponentChildren;
}

export function Fault({ fault, children, ...situation }: FaultProps) {
  const [why = '', supported] = fault.why?.split('; supported: ') ?? [];
  // A licence to accept is a step on the way, not a mistake.
  const isStep = listRemedies(fault).some(({ kind }) => kind === 'licence');
  const cause = [placesIn(fault).join(', '), why].filter(Boolean);
  // Only a run from a terminal can have options that conflict.
  const what = fault.isAboutOptions ? 'its options cannot be used' : fault.what;
  return (
    <div class={isStep ? 'fault gentle' : 'fault'}>
      <Icon name="warning" />
      <div>
        <Remedies fault={fault} {...situation}>
          <p>
            <b>{capitalize(what)}</b> <span class="code">{fault.code}</span>
          </p>
          {cause.length > 0 && <p class="cause">{cause.join(': ')}</p>}
        </Remedies>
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
