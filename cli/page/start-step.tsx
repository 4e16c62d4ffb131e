/** The last step: compares the quick and the best file, shows the command, and starts it. */

import { useState } from 'preact/hooks';
import type { ResolvedModel } from '../../proto/page/answers.ts';
import { commandLine, quantizeCommand } from '../../proto/page/commands.ts';
import type { PageJob } from '../../proto/page/requests.ts';
import type { ChoiceReport, TypeChoice } from '../../proto/reports/choice.ts';
import {
  canImprove,
  cardOptions,
  fillingOptions,
  type OutputOptions,
  quickOptions,
  sizedOptions,
} from '../../proto/reports/choice-options.ts';
import { Copy } from './copy.tsx';
import { CostCard, type Effort, isBlocked } from './cost-card.tsx';
import { Fault } from './fault.tsx';
import { SettledInput } from './fields.tsx';
import { Spinner } from './icon.tsx';
import { Picker } from './picker.tsx';
import { findLine, type Output, runCommand, useCommand } from './requests.tsx';
import { findRecommended } from './size-step.tsx';
import { type Failure, remedySentence, toSentence } from './wording.ts';

interface StartStepProps {
  readonly report: ChoiceReport;
  readonly model: ResolvedModel;
  readonly type: TypeChoice;
  readonly context: number | undefined;
  readonly folder: string;
  /** Whether the fields above have changed since the report. */
  readonly isOutdated: boolean;
  /** What the user should know about when and where the run executes. */
  readonly caveats: readonly string[];
  readonly onFolder: (folder: string) => void;
  readonly onStarted: (run: number) => void;
}

/** The mix that `quantd choose` prints beside this type; undefined if it would print none. */
function findBestOptions({ report, type, context }: StartStepProps): OutputOptions | undefined {
  if (!canImprove(report, type.ftype)) return undefined;
  const sized = sizedOptions(report, type.ftype, context);
  if (type.ftype !== findRecommended(report)?.ftype) return sized;
  if (type.ftype === report.best?.ftype) return report.mix && fillingOptions(report, context);
  return report.recommendedMix && sized;
}

function usePlans(props: StartStepProps, attempt: number) {
  const { report, model, type, context, folder } = props;
  const toJob = (output: OutputOptions): PageJob => {
    return { source: model.source, base: model.base, output, folder };
  };
  const bestOptions = findBestOptions(props);
  const bestJob = bestOptions && toJob(bestOptions);
  const quickJob = toJob({ ...quickOptions(report, type.ftype), ...cardOptions(report, context) });
  const bestPlan = useCommand('plan', bestJob, attempt);
  // Each dry run times this machine, so two at once would distort each other.
  const quickPlan = useCommand('plan', !bestJob || bestPlan.isOver ? quickJob : undefined, attempt);
  return {
    quick: { job: quickJob, plan: quickPlan },
    best: bestJob && { job: bestJob, plan: bestPlan },
  };
}

export function StartStep(props: StartStepProps) {
  const { folder, isOutdated, caveats, onFolder, onStarted } = props;
  const [wanted, setWanted] = useState<Effort>('best');
  const [attempt, setAttempt] = useState(0);
  const [isEditing, setEditing] = useState(false);
  const { quick, best } = usePlans(props, attempt);
  const chosen = wanted === 'best' && best ? best : quick;
  const { plan } = chosen;
  // The shown command needs an absolute path: its quotes would keep a shell from expanding `~`.
  const job = { ...chosen.job, folder: findLine((best ?? quick).plan, 'folder')?.path ?? folder };
  const isEstimated = findLine(plan, 'estimate') !== undefined;
  const setFolder = (text: string): void => {
    setEditing(false);
    onFolder(text.trim());
  };
  return (
    <div class="step">
      <h3 class="step-title">{best ? 'Quick or best' : 'What it takes'}</h3>
      <fieldset class="costs">
        <legend class="unseen">How to make the file</legend>
        <CostCard
          effort="quick"
          title="Quick file"
          plan={quick.plan}
          isSelected={chosen === quick}
          onSelect={setWanted}
        >
          {quickText(props, best !== undefined)}
        </CostCard>
        {best && (
          <CostCard
            effort="best"
            title="Best file"
            plan={best.plan}
            isSelected={chosen === best}
            onSelect={setWanted}
          >
            Fitted to this model, for less error{' '}
            {best.job.output.type ? 'at the same size' : 'in the same memory'}. It ends with a
            measured score.
          </CostCard>
        )}
      </fieldset>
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
          isReady={isEstimated && !isBlocked(plan) && !isOutdated && !isEditing}
          onStarted={onStarted}
        />
      </div>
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
  const shortages = (findLine(plan, 'estimate')?.faults ?? []).map(({ remedies, ...fault }) => {
    return { ...fault, hint: remedies.map(remedySentence).join(' Or: ') || fault.hint };
  });
  const faults = plan.fault ? [plan.fault] : shortages;
  return faults.map((fault, at) => (
    <Fault key={fault.what} fault={fault}>
      {at === faults.length - 1 && (
        <div class="buttons">
          <button type="button" onClick={onRetry}>
            Check again
          </button>
        </div>
      )}
    </Fault>
  ));
}

/** Warnings of the dry run, and the assumptions behind its time. */
function Basis({ plan }: { plan: Output }) {
  const basis = findLine(plan, 'estimate')?.basis;
  const notices = plan.lines.flatMap((line) =>
    line.type === 'notice' && line.kind === undefined ? line.text : [],
  );
  const texts = [...notices, ...(basis ? [`the time is estimated ${basis.join('; ')}`] : [])];
  if (texts.length === 0) return null;
  return (
    <ul class="notices" aria-label="About this estimate">
      {texts.map((text) => (
        <li key={text}>{toSentence(text)}</li>
      ))}
    </ul>
  );
}

interface StartButtonProps {
  readonly job: PageJob;
  readonly text: string;
  readonly isReady: boolean;
  readonly onStarted: (run: number) => void;
}

function StartButton({ job, text, isReady, onStarted }: StartButtonProps) {
  const [isStarting, setStarting] = useState(false);
  const [failure, setFailure] = useState<{ job: string; fault: Failure | undefined }>();
  const start = async (): Promise<void> => {
    if (!isReady || isStarting) return;
    setStarting(true);
    const output = await runCommand('start', job);
    setStarting(false);
    setFailure({ job: JSON.stringify(job), fault: output.fault });
    const accepted = findLine(output, 'accepted');
    if (accepted) onStarted(accepted.run);
  };
  return (
    <>
      <button
        type="button"
        class="main start"
        aria-disabled={!isReady || isStarting}
        onClick={() => void start()}
      >
        {isStarting && <Spinner />}
        {text}
      </button>
      {failure?.fault && failure.job === JSON.stringify(job) && <Fault fault={failure.fault} />}
    </>
  );
}
