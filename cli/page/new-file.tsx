/**
 * The form that starts a run. Each step shows the answer of a command.
 *
 *   model, memory ──▶ quantd choose ──▶ a size ──▶ quantize --dry-run, twice ──▶ quantize --detach
 */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { PageSetup, ResolvedModel } from '../../proto/page/answers.ts';
import type { PageChoice, PageMemoryChange } from '../../proto/page/requests.ts';
import type { CompleteChoice } from '../../proto/reports/choice.ts';
import type { MachineLine, Overview } from '../../proto/reports/overview.ts';
import { countedText } from '../format.ts';
import {
  MemoryFields,
  parseGigabytes,
  type Target,
  toMemoryOptions,
  toTarget,
} from './memory-fields.tsx';
import { type ModelName, ModelStep } from './model-step.tsx';
import {
  changeForm,
  confirmModel,
  type Form,
  useForm,
  useNavigation,
} from './shared/form-address.tsx';
import { findHubWait } from './shared/hub-wait.tsx';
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
  const isCurrent = report !== undefined;
  useEffect(() => {
    if (isCurrent) confirmModel();
  }, [isCurrent, source]);
  return { choice: last.current, fault: output.fault, hubWait: findHubWait(output), isCurrent };
}

/** The fields in the address count first, then what the user has entered last, and then what was detected. */
function findTarget(form: Form, { computer, memory }: PageSetup): Target {
  const detected = toTarget(computer);
  const ramBytes = parseGigabytes(form.ram) || memory.ramBytes || detected.ramBytes;
  const context = /^[1-9]\d{0,7}$/.test(form.context ?? '') ? Number(form.context) : undefined;
  return {
    ramBytes,
    usableBytes: ramBytes === detected.ramBytes ? detected.usableBytes : undefined,
    vramBytes: parseGigabytes(form.card) ?? memory.vramBytes ?? detected.vramBytes,
    context: form.context === undefined ? memory.context : context,
    cacheType: form.cache === 'q8_0' || form.cache === 'q4_0' ? form.cache : undefined,
  };
}

/** Puts the sizes into the form, and remembers them for later models. */
async function saveSizes({ ramBytes, vramBytes }: Target, { computer }: PageSetup): Promise<void> {
  changeForm({ ram: `${ramBytes / GIB}`, card: `${vramBytes / GIB}` });
  const detected = toTarget(computer);
  await post('memory', {
    ramBytes: ramBytes === detected.ramBytes ? null : ramBytes,
    vramBytes: vramBytes === detected.vramBytes ? null : vramBytes,
  } satisfies PageMemoryChange);
}

async function saveContext(tokens: number | undefined): Promise<void> {
  changeForm({ context: `${tokens ?? 'auto'}` });
  await post('memory', { context: tokens ?? null } satisfies PageMemoryChange);
}

/** Advice is about one model, so it is not remembered. */
function takeAdvisedContext(tokens: number): void {
  // The button is about to disappear.
  document.getElementById('context')?.focus();
  changeForm({ context: `${tokens}` });
}

export function NewFile({ overview, setup, onSetupChange, onStarted }: NewFileProps) {
  const form = useForm();
  const name: ModelName = { source: form.model ?? '', base: form.base };
  const [isEditing, setEditing] = useState(false);
  const [isInvalid, setInvalid] = useState(false);
  const [attempt, setAttempt] = useState(0);
  useNavigation(() => setEditing(false));
  const target = setup && findTarget(form, setup);
  const { choice, fault, hubWait, isCurrent } = useChoice(name, target, attempt);
  const report = choice?.report;
  const findType = (wanted: string | undefined) =>
    report?.types.find(({ ftype }) => ftype === wanted);
  const type = findType(form.type) ?? findType(report && findRecommended(report)?.ftype);
  const jobs = type && report?.jobs[type.ftype];
  const isOutdated = isEditing || !isCurrent;
  const onEdit = (): void => setEditing(true);
  const setName = ({ source, base }: ModelName, isTentative = false): void => {
    setEditing(false);
    changeForm({ model: source || undefined, base }, isTentative);
  };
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
        report={report}
        fault={fault}
        hubWait={hubWait}
        onEdit={onEdit}
        model={name}
        isFirst={overview.run === undefined}
        hasToken={setup?.hasToken ?? false}
        onChange={setName}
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
          onContext={takeAdvisedContext}
        >
          <MemoryFields
            computer={setup.computer}
            target={target}
            context={choice.report.context}
            onEdit={onEdit}
            onInvalid={setInvalid}
            onChange={(sizes) => {
              setEditing(false);
              void saveSizes(sizes, setup).then(onSetupChange);
            }}
            onContext={(tokens) => void saveContext(tokens).then(onSetupChange)}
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
          isHeld={isHeld(overview)}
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

/** Whether a new run would wait for a pause to end, since no other machine could take it. */
function isHeld({ ownPause, role, fingerprint, machines }: Overview): boolean {
  const helpers = role === 'coordinator' ? machines : [];
  const isReady = (machine: MachineLine): boolean =>
    machine.fingerprint !== fingerprint &&
    !machine.isPaused &&
    ['works', 'waits', 'idle'].includes(machine.state);
  return ownPause !== undefined && !helpers.some(isReady);
}

function listCaveats(overview: Overview): string[] {
  const { role, from, runs, ownPause } = overview;
  const ahead = runs.filter(({ state }) => state === 'runs' || state === 'waits').length;
  const coordinator = from ?? 'its coordinator';
  return [
    (role === 'member' || role === 'guest') &&
      `This machine works for ${coordinator}, so a run that starts here uses only this machine. To use all of them, start it there.`,
    isHeld(overview) &&
      `This machine is paused ${ownPause}, so the run will wait. You can resume it under Machines.`,
    ahead > 0 && `It will wait in the queue, behind ${countedText(ahead, 'run')}.`,
  ].filter((text) => text !== false);
}
