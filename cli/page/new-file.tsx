/**
 * The form that starts a run. Each step shows the answer of a command.
 *
 *   model, memory ──▶ quantd choose ──▶ a size ──▶ quantize --dry-run, twice ──▶ quantize --detach
 */

import { useRef, useState } from 'preact/hooks';
import type { PageSetup, ResolvedModel } from '../../proto/page/answers.ts';
import type { PageChoice } from '../../proto/page/requests.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { countedText } from '../format.ts';
import { MemoryFields, type Target, toMemoryOptions, toTarget } from './memory-fields.tsx';
import { type ModelName, ModelStep } from './model-step.tsx';
import { findLine, useCommand } from './requests.tsx';
import { findRecommended, SizeStep } from './size-step.tsx';
import { StartStep } from './start-step.tsx';

interface NewFileProps {
  readonly overview: Overview;
  /** Undefined until the computer has been detected. */
  readonly setup: PageSetup | undefined;
  readonly onSetupChange: () => void;
  readonly onStarted: (run: number) => void;
}

interface Choice {
  readonly name: ModelName;
  readonly target: Target;
  readonly model: ResolvedModel;
  readonly report: ChoiceReport;
}

const NO_MODEL: ModelName = { source: '', base: '' };

/** The last answer for this model stays while another memory is looked up, so that its fields do not disappear. */
function useChoice(name: ModelName, target: Target | undefined, attempt: number) {
  const { source, base } = name;
  const request: PageChoice | undefined =
    source === '' || target === undefined
      ? undefined
      : { source, base: base || undefined, memory: toMemoryOptions(target) };
  const output = useCommand('choose', request, attempt);
  const [model, report] = [findLine(output, 'resolved'), findLine(output, 'choice')];
  const last = useRef<Choice>(undefined);
  if (last.current?.name.source !== source || last.current.name.base !== base)
    last.current = undefined;
  if (model && report && target) last.current = { name, target, model, report };
  return { choice: last.current, fault: output.fault, isCurrent: report !== undefined };
}

export function NewFile({ overview, setup, onSetupChange, onStarted }: NewFileProps) {
  const [name, setName] = useState(NO_MODEL);
  const [edited, setEdited] = useState<Target>();
  const [picked, setPicked] = useState<{ report: ChoiceReport; type: string }>();
  const [folder, setFolder] = useState('');
  const [isEditing, setEditing] = useState(false);
  const [attempt, setAttempt] = useState(0);
  const target = edited ?? (setup && toTarget(setup.computer));
  const { choice, fault, isCurrent } = useChoice(name, target, attempt);
  const report = choice?.report;
  // Each new answer starts with its own recommendation.
  const wanted =
    picked?.report === report ? picked?.type : report && findRecommended(report)?.ftype;
  const type = report?.types.find(({ ftype }) => ftype === wanted);
  const isOutdated = isEditing || !isCurrent;
  const onEdit = (): void => setEditing(true);
  const settle =
    <Value,>(set: (value: Value) => void) =>
    (value: Value) => {
      setEditing(false);
      set(value);
    };
  const retry = (): void => {
    setAttempt(attempt + 1);
    onSetupChange();
  };
  const finish = (run: number): void => {
    setName(NO_MODEL);
    onStarted(run);
  };
  return (
    <section class="new-file" aria-labelledby="new-file">
      <h2 id="new-file">
        {overview.runs.length === 0 ? 'Make a file that fits your computer' : 'Make another file'}
      </h2>
      <ModelStep
        {...{ report, fault, onEdit }}
        model={name}
        isFirst={overview.run === undefined}
        hasToken={setup?.hasToken ?? false}
        onChange={settle(setName)}
        onRetry={retry}
      />
      {choice === undefined && overview.run === undefined && <Outlook />}
      {setup && target && choice && (
        <SizeStep
          report={choice.report}
          target={choice.target}
          selected={type}
          isOutdated={isOutdated}
          onSelect={(type) => setPicked({ report: choice.report, type })}
        >
          <MemoryFields
            computer={setup.computer}
            target={target}
            context={choice.report.context}
            onEdit={onEdit}
            onChange={settle(setEdited)}
          />
        </SizeStep>
      )}
      {setup && choice && type && (
        <StartStep
          {...{ type, isOutdated }}
          report={choice.report}
          model={choice.model}
          context={choice.target.context}
          folder={folder || setup.folder}
          caveats={listCaveats(overview)}
          onFolder={setFolder}
          onStarted={finish}
        />
      )}
    </section>
  );
}

/** Tells a new user what follows. */
function Outlook() {
  return (
    <>
      <div class="step later">
        <h3 class="step-title">What fits your computer</h3>
        <p>quantd recommends a size for your RAM and your graphics card.</p>
      </div>
      <div class="step later">
        <h3 class="step-title">Quick or best</h3>
        <p>You see the time, the download and the disk space before anything starts.</p>
      </div>
    </>
  );
}

function listCaveats({ role, from, runs }: Overview): string[] {
  const ahead = runs.filter(({ state }) => state === 'runs' || state === 'waits').length;
  const coordinator = from ?? 'its coordinator';
  return [
    (role === 'member' || role === 'guest') &&
      `This machine works for ${coordinator}, so a run that starts here uses only this machine. To use all of them, start it there.`,
    ahead > 0 && `It will wait in the queue, behind ${countedText(ahead, 'run')}.`,
  ].filter((text) => text !== false);
}
