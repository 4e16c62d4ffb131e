/** The first step: names a model, and says what it is or what keeps quantd from reading it. */

import { useEffect } from 'preact/hooks';
import type { CompleteChoice } from '../../proto/reports/choice.ts';
import { SettledInput } from './fields.tsx';
import { Picker } from './picker.tsx';
import { Action } from './shared/action.tsx';
import { Fault } from './shared/fault.tsx';
import { HubWait } from './shared/hub-wait.tsx';
import { Icon, Spinner } from './shared/icon.tsx';
import { hasRemedy } from './shared/remedies.tsx';
import type { Failure } from './shared/sentences.ts';
import { listModelFacts } from './wording.ts';

export interface ModelName {
  readonly source: string;
  /** Of an adapter. It is empty while its field is shown but not filled in. */
  readonly base: string | undefined;
}

interface ModelStepProps {
  readonly model: ModelName;
  readonly report: CompleteChoice | undefined;
  readonly fault: Failure | undefined;
  /** Why the answer takes long, while quantd waits for the hub. */
  readonly hubWait: string | undefined;
  readonly hasToken: boolean;
  /** Whether nothing stands above the form. */
  readonly isFirst: boolean;
  readonly onEdit: () => void;
  /** @param isTentative whether the user may still be typing */
  readonly onChange: (model: ModelName, isTentative?: boolean) => void;
  readonly onRetry: () => void;
}

// A small model, which takes a few minutes on most computers.
const EXAMPLE = 'HuggingFaceTB/SmolLM2-135M-Instruct';

export function ModelStep(props: ModelStepProps) {
  const { model, report, fault, hasToken, onEdit, onChange, onRetry } = props;
  const { source, base } = model;
  const setSource = (text: string, isTentative = false): void =>
    onChange({ source: text.trim(), base: text.trim() === source ? base : undefined }, isTentative);
  const retry = (): void => {
    // The control that has the focus is about to disappear.
    focusSource();
    onRetry();
  };
  useEffect(() => {
    if (props.isFirst) focusSource();
  }, []);
  return (
    <div class="step">
      <label for="source" class="step-title">
        Model
      </label>
      <div class="field-row large">
        <SettledInput
          id="source"
          value={source}
          onEdit={onEdit}
          onSettle={setSource}
          attributes={{ placeholder: 'Name, address or path', 'aria-describedby': 'about-source' }}
        />
        <Picker purpose="source" start={isPath(source) ? source : undefined} onPick={setSource} />
      </div>
      <div id="about-source" class="about" role="status">
        {!fault && (
          <About
            source={source}
            report={report}
            hubWait={props.hubWait}
            onExample={() => {
              focusSource();
              setSource(EXAMPLE);
            }}
          />
        )}
      </div>
      {fault && <Fault fault={fault} onRetry={retry} retryText="Try again" />}
      {report?.encoders === 'dropped' && !fault && (
        <p class="caveat">
          The original also reads images or sound. quantd cannot convert that part, so the file will
          read only text.
        </p>
      )}
      {(base !== undefined || hasRemedy(fault, 'base')) && (
        <BaseField base={base ?? ''} onChange={(text) => onChange({ source, base: text.trim() })} />
      )}
      {hasToken && (
        <div class="buttons small">
          <span class="quiet">Your access token is kept until quantd stops.</span>
          <Action path="token" body={{ token: null }} onAnswer={retry}>
            Forget the token
          </Action>
        </div>
      )}
    </div>
  );
}

const focusSource = (): void => document.getElementById('source')?.focus();

const isPath = (source: string): boolean => /^([/\\~.]|[a-z]:[/\\])/i.test(source);

interface AboutProps {
  readonly source: string;
  readonly report: CompleteChoice | undefined;
  readonly hubWait: string | undefined;
  readonly onExample: () => void;
}

function About({ source, report, hubWait, onExample }: AboutProps) {
  if (source === '') {
    return (
      <p class="quiet">
        Paste a name or an address from Hugging Face, or browse for a checkpoint, a LoRA adapter or
        a GGUF.{' '}
        <button type="button" class="link" onClick={onExample}>
          Try a small example
        </button>
      </p>
    );
  }
  if (hubWait !== undefined) return <HubWait text={hubWait} />;
  if (report === undefined) {
    return (
      <p class="quiet">
        <Spinner /> Reading its description. The weights are not downloaded yet.
      </p>
    );
  }
  return (
    <p class="facts">
      <b>
        <Icon name="check" /> {report.model}
      </b>
      {listModelFacts(report).map((fact) => (
        <span key={fact}>{fact}</span>
      ))}
    </p>
  );
}

function BaseField({ base, onChange }: { base: string; onChange: (base: string) => void }) {
  return (
    <div class="field">
      <label for="base">Base that the adapter was trained on</label>
      <div class="field-row">
        <SettledInput id="base" value={base} onSettle={onChange} />
        <Picker purpose="source" start={isPath(base) ? base : undefined} onPick={onChange} />
      </div>
    </div>
  );
}
