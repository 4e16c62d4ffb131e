/** The last step: compares the quick and the best file, shows the command, and starts it. */

import { useEffect, useState } from 'preact/hooks';
import type { ResolvedModel } from '../../proto/page/answers.ts';
import { commandLine, quantizeCommand } from '../../proto/page/commands.ts';
import type { PageJob } from '../../proto/page/requests.ts';
import type { TypeChoice, TypeJobs } from '../../proto/reports/choice.ts';
import type { OutputOptions } from '../../proto/reports/choice-options.ts';
import { bytesText } from '../../proto/sizes.ts';
import { CostCard, type Effort } from './cost-card.tsx';
import { SettledInput } from './fields.tsx';
import { Picker } from './picker.tsx';
import { Copy } from './shared/copy.tsx';
import { Fault } from './shared/fault.tsx';
import { changeForm, listAllowed, useForm, useNavigation } from './shared/form-address.tsx';
import { findHubWait, HubWait } from './shared/hub-wait.tsx';
import { Notes } from './shared/notes.tsx';
import { hasRemedy } from './shared/remedies.tsx';
import { findLine, type Output, useCommand } from './shared/requests.tsx';
import { findStartState, StartButton } from './start-button.tsx';
import { toFailure } from './wording.ts';

interface StartStepProps {
  readonly jobs: TypeJobs;
  readonly hasMmproj: boolean;
  readonly model: ResolvedModel;
  readonly type: TypeChoice;
  readonly folder: string;
  /** Whether the fields above have changed since the report. */
  readonly isOutdated: boolean;
  /** What the user should know about when and where the run executes. */
  readonly caveats: readonly string[];
  /** Whether the run would wait for a pause to end. */
  readonly isHeld: boolean;
  readonly onStarted: (run: number) => void;
}

function usePlans({ jobs, model, folder }: StartStepProps, allowed: string[], attempt: number) {
  const allow = allowed.length > 0 ? allowed : undefined;
  const toJob = (output: OutputOptions): PageJob => {
    return { source: model.source, base: model.base, output, allow, folder };
  };
  const bestJob = jobs.best && toJob(jobs.best);
  const quickJob = toJob(jobs.quick);
  const bestPlan = useCommand('plan', bestJob, attempt);
  // Each dry run times this machine, so two at once would distort each other.
  const quickPlan = useCommand('plan', !bestJob || bestPlan.isOver ? quickJob : undefined, attempt);
  return {
    quick: { job: quickJob, plan: quickPlan },
    best: bestJob && { job: bestJob, plan: bestPlan },
  };
}

export function StartStep(props: StartStepProps) {
  const { folder, isOutdated, caveats, onStarted } = props;
  const form = useForm();
  const allowed = listAllowed(form);
  const setWanted = (effort: Effort): void => changeForm({ effort });
  const [attempt, setAttempt] = useState(0);
  const [isEditing, setEditing] = useState(false);
  useNavigation(() => setEditing(false));
  const { quick, best } = usePlans(props, allowed, attempt);
  const chosen = form.effort !== 'quick' && best ? best : quick;
  const { plan } = chosen;
  const size = `${bytesText(props.type.bytes)}${props.hasMmproj ? ', and an mmproj file' : ''}`;
  // The shown command needs an absolute path: its quotes would keep a shell from expanding `~`.
  const job = { ...chosen.job, folder: findLine((best ?? quick).plan, 'folder')?.path ?? folder };
  const defects = plan.lines.flatMap((line) =>
    line.type === 'notice' && line.kind === 'defect' ? line.text : [],
  );
  const hubWait = findHubWait(quick.plan, best?.plan);
  const setFolder = (text: string): void => {
    setEditing(false);
    changeForm({ folder: text.trim() || undefined });
  };
  return (
    <div class="step">
      <h3 class="step-title">{best ? 'Quick or best' : 'What it takes'}</h3>
      <fieldset class="costs">
        <legend class="unseen">How to make the file</legend>
        <CostCard
          effort="quick"
          title="Quick file"
          size={size}
          plan={quick.plan}
          isSelected={chosen === quick}
          isHeld={props.isHeld}
          onSelect={setWanted}
        >
          {quickText(props, best !== undefined)}
        </CostCard>
        {best && (
          <CostCard
            effort="best"
            title="Best file"
            size={size}
            plan={best.plan}
            isSelected={chosen === best}
            isHeld={props.isHeld}
            onSelect={setWanted}
          >
            Fitted to this model, for less error at the same size. It ends with a measured score.
          </CostCard>
        )}
      </fieldset>
      <div role="status">
        <HubWait text={hubWait} />
      </div>
      <Obstacles plan={plan} onRetry={() => setAttempt(attempt + 1)} />
      <div class="launch">
        <div class="field">
          <label for="folder">Save in</label>
          <div class="field-row">
            <SettledInput
              id="folder"
              value={folder}
              onEdit={() => setEditing(true)}
              onSettle={setFolder}
            />
            <Picker purpose="output" start={folder} onPick={setFolder} />
          </div>
        </div>
        <StartButton
          job={job}
          text={best ? `Start the ${chosen === best ? 'best' : 'quick'} file` : 'Start'}
          state={findStartState(plan, isOutdated, isEditing)}
          onStarted={onStarted}
        />
      </div>
      {job.folder !== folder && <p class="quiet small about-path">The file goes to {job.folder}</p>}
      {allowed.length > 0 && (
        <p class="caveat">
          You have accepted this defect: {defects.join('; ') || allowed.join(', ')}.{' '}
          <button type="button" class="link" onClick={() => changeForm({ allow: undefined })}>
            Undo
          </button>
        </p>
      )}
      {caveats.map((text) => (
        <p key={text} class="caveat">
          {text}
        </p>
      ))}
      <Copy what="The same in a terminal" line={commandLine(quantizeCommand(job))} />
      <Basis plan={plan} />
    </div>
  );
}

function quickText({ type }: StartStepProps, hasBest: boolean): string {
  const plain = `The standard ${type.ftype}, as llama.cpp makes it.`;
  if (hasBest) return plain;
  return type.ftype === 'Q8_0'
    ? `${plain} It is so close to the original that more work would gain nothing.`
    : `${plain} quantd cannot make a better file of this model.`;
}

function Obstacles({ plan, onRetry }: { plan: Output; onRetry: () => void }) {
  const faults = plan.fault
    ? [plan.fault]
    : (findLine(plan, 'estimate')?.faults ?? []).map(toFailure);
  const { base } = useForm();
  const needsBase = base === undefined && hasRemedy(plan.fault, 'base');
  useEffect(() => {
    if (needsBase) changeForm({ base: '' });
  }, [needsBase]);
  return faults.map((fault) => (
    <Fault key={fault.what} fault={fault} onRetry={onRetry} retryText="Check again" />
  ));
}

/** Warnings of the dry run, and the assumptions behind its time. */
function Basis({ plan }: { plan: Output }) {
  const basis = findLine(plan, 'estimate')?.basis;
  const notices = plan.lines.flatMap((line) =>
    line.type === 'notice' && line.kind === undefined ? line.text : [],
  );
  const texts = [...notices, ...(basis ? [`the time is estimated ${basis.join('; ')}`] : [])];
  return <Notes label="About this estimate" texts={texts} />;
}
