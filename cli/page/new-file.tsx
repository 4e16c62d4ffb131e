/**
 * The form that starts a run. Each step shows the answer of a command.
 *
 *   model, memory ──▶ quantd choose ──▶ a size ──▶ quantize --dry-run, twice ──▶ quantize --detach
 */

import { useRef, useState } from 'preact/hooks';
import type { PageSetup, ResolvedModel } from '../../proto/page/answers.ts';
import type { PageChoice, PageMemory } from '../../proto/page/requests.ts';
import type { CompleteChoice } from '../../proto/reports/choice.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { countedText } from '../format.ts';
import {
  MemoryFields,
  parseGigabytes,
  type Target,
  toMemoryOptions,
  toTarget,
} from './memory-fields.tsx';
import { type ModelName, ModelStep } from './model-step.tsx';
import { changeForm, type Form, useForm } from './shared/form-address.tsx';
import { findLine, post, useCommand } from './shared/requests.tsx';
import { findRecommended, SizeStep } from './size-step.tsx';
import { StartStep } from './start-step.tsx';
import { GIB } from './wording.ts';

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
  readonly report: CompleteChoice;
}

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
  if (
    last.current?.name.source !== source ||
    (last.current.name.base || undefined) !== (base || undefined)
  )
    last.current = undefined;
  if (model && report && target) last.current = { name, target, model, report };
  return { choice: last.current, fault: output.fault, isCurrent: report !== undefined };
}

/** The fields in the address count first, then what the user has entered last, and then what was detected. */
function findTarget(form: Form, setup: PageSetup | undefined, onSaved: () => void) {
  if (setup === undefined) return { target: undefined, setTarget: () => undefined };
  const { computer, memory } = setup;
  const detected = toTarget(computer);
  const ramBytes = parseGigabytes(form.ram) || memory.ramBytes || detected.ramBytes;
  const target: Target = {
    ramBytes,
    usableBytes: ramBytes === detected.ramBytes ? detected.usableBytes : undefined,
    vramBytes: parseGigabytes(form.card) ?? memory.vramBytes ?? detected.vramBytes,
    context: /^[1-9]\d{0,7}$/.test(form.context ?? '') ? Number(form.context) : memory.context,
  };
  const setTarget = ({ ramBytes, vramBytes, context }: Target): void => {
    changeForm({
      ram: `${ramBytes / GIB}`,
      card: `${vramBytes / GIB}`,
      context: context?.toString(),
    });
    const entered: PageMemory = {
      ramBytes: ramBytes === detected.ramBytes ? undefined : ramBytes,
      vramBytes: vramBytes === detected.vramBytes ? undefined : vramBytes,
      context,
    };
    void post('memory', entered).then(onSaved);
  };
  return { target, setTarget };
}

export function NewFile({ overview, setup, onSetupChange, onStarted }: NewFileProps) {
  const form = useForm();
  const name: ModelName = { source: form.model ?? '', base: form.base };
  const [isEditing, setEditing] = useState(false);
  const [isInvalid, setInvalid] = useState(false);
  const [attempt, setAttempt] = useState(0);
  const { target, setTarget } = findTarget(form, setup, onSetupChange);
  const { choice, fault, isCurrent } = useChoice(name, target, attempt);
  const report = choice?.report;
  const findType = (wanted: string | undefined) =>
    report?.types.find(({ ftype }) => ftype === wanted);
  const type = findType(form.type) ?? findType(report && findRecommended(report)?.ftype);
  const jobs = type && report?.jobs[type.ftype];
  const isOutdated = isEditing || !isCurrent;
  const onEdit = (): void => setEditing(true);
  const settle =
    <Value,>(set: (value: Value) => void) =>
    (value: Value) => {
      setEditing(false);
      set(value);
    };
  const setName = ({ source, base }: ModelName): void =>
    changeForm({ model: source || undefined, base });
  const retry = (): void => {
    setAttempt(attempt + 1);
    onSetupChange();
  };
  const finish = (run: number): void => {
    changeForm({ model: undefined });
    onSetupChange();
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
          isInvalid={isInvalid}
          onSelect={(type) => changeForm({ type })}
          onContext={(context) => setTarget({ ...target, context })}
        >
          <MemoryFields
            computer={setup.computer}
            target={target}
            context={choice.report.context}
            onEdit={onEdit}
            onInvalid={setInvalid}
            onChange={settle(setTarget)}
          />
        </SizeStep>
      )}
      {setup && choice && type && jobs && !isInvalid && (
        <StartStep
          type={type}
          jobs={jobs}
          isOutdated={isOutdated}
          hasMmproj={choice.report.encoders === 'kept'}
          model={choice.model}
          folder={form.folder || setup.folder}
          caveats={listCaveats(overview)}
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
