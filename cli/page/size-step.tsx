/** The second step: shows what fits the computer, and which size `quantd choose` recommends. */

import type { ComponentChildren } from 'preact';
import {
  type ChoiceReport,
  isUsable,
  listDistinctTypes,
  type TypeChoice,
} from '../../proto/reports/choice.ts';
import { bytesText } from '../../proto/sizes.ts';
import type { Target } from './memory-fields.tsx';
import { Copy } from './shared/copy.tsx';
import { Icon } from './shared/icon.tsx';
import { Notes } from './shared/notes.tsx';
import { CacheOffer, CardAdvice, CardOffer, RamAdvice } from './size-advice.tsx';
import { SizeChart } from './size-chart.tsx';
import { placementText, qualityText } from './wording.ts';

interface SizeStepProps {
  readonly report: ChoiceReport;
  /** The computer that the report is for. */
  readonly target: Target;
  readonly selected: TypeChoice | undefined;
  readonly isOutdated: boolean;
  /** Whether a field has no usable number, so that the report is for another computer. */
  readonly isInvalid: boolean;
  readonly onContext: (tokens: number) => void;
  readonly onSelect: (type: string) => void;
  /** The fields for the memory. */
  readonly children: ComponentChildren;
}

export function findRecommended({ recommended, best }: ChoiceReport): TypeChoice | undefined {
  return recommended ?? best;
}

export function SizeStep(props: SizeStepProps) {
  const { report, target, selected, isOutdated, isInvalid, onSelect, onContext, children } = props;
  const types = listDistinctTypes(report).toSorted((a, b) => a.bytes - b.bytes);
  const first = findRecommended(report);
  const recommended = first?.quality === 'poor' ? undefined : first?.ftype;
  return (
    <div class="step">
      <h3 class="step-title">What fits your computer</h3>
      <div class="sizes" aria-busy={isOutdated}>
        <div class="side">
          {children}
          <div class="answer" role="status">
            {!isInvalid && selected && <Selection report={report} type={selected} />}
            {!isInvalid && !selected && <NoFit report={report} />}
            {!isInvalid && <RamAdvice report={report} />}
            {!isInvalid && <CardOffer report={report} selected={selected} onSelect={onSelect} />}
            {!isInvalid && <CacheOffer report={report} />}
            {!isInvalid && <ContextAdvice report={report} onContext={onContext} />}
            {!isInvalid && <CardAdvice report={report} />}
          </div>
        </div>
        <figure class="answer" hidden={isInvalid}>
          <SizeChart {...{ report, target, types, selected, onSelect }} />
          <figcaption>
            These errors are typical. They were measured on {report.typical[0]?.model}, not on this
            model.{!report.isCalibrated && ' quantd cannot calibrate it, so expect more.'}
          </figcaption>
        </figure>
        <fieldset class="types answer" hidden={isInvalid}>
          <legend class="unseen">File size</legend>
          {types.map((type) => (
            <label key={type.ftype} class={type.fits ? undefined : 'over'}>
              <input
                type="radio"
                name="type"
                value={type.ftype}
                class="unseen"
                checked={type === selected}
                onChange={() => onSelect(type.ftype)}
              />
              <b>{bytesText(type.bytes)}</b>
              <span>
                {type.ftype === recommended && <Icon name="check" />}
                {type.ftype}
              </span>
              <span class="unseen">
                {qualityText(report, type)}
                {type.ftype === recommended && ', recommended'}
                {!type.fits && ', does not fit'}
              </span>
            </label>
          ))}
        </fieldset>
      </div>
      {report.notices.length > 0 && (
        <details class="notices">
          <summary>Technical notes</summary>
          <Notes label="Technical notes" texts={report.notices} />
        </details>
      )}
    </div>
  );
}

function Selection({ report, type }: { report: ChoiceReport; type: TypeChoice }) {
  const recommended = findRecommended(report);
  const isRecommended = type.ftype === recommended?.ftype;
  const source = [report.recommended, report.best].find((chosen) => chosen?.isSource);
  if (source?.ftype === type.ftype) {
    return (
      <div class="verdict good">
        <p class="eyebrow">Nothing to make</p>
        <p class="figure">Your file already fits</p>
        <p>{placementText(report, type)} Pick a smaller size if you want more speed.</p>
        <Copy what="Run it with llama.cpp" line={source.run} />
      </div>
    );
  }
  const quality = qualityText(report, type);
  const [mood, label] = judge(type, isRecommended);
  return (
    <div class={`verdict ${mood}`}>
      <p class="eyebrow">{label}</p>
      <p class="figure">A file of {bytesText(type.bytes)}</p>
      <p>
        <b>{quality}.</b> {placementText(report, type)}{' '}
        {isRecommended ? reasonText(report, type) : speedText(type, recommended)}
      </p>
    </div>
  );
}

function judge(type: TypeChoice, isRecommended: boolean): [mood: string, label: string] {
  if (!isRecommended)
    return type.fits ? ['', 'Your choice'] : ['bad', 'Too large for this computer'];
  if (type.quality === 'poor') return ['bad', 'Fits, but is not worth making'];
  return [isUsable(type) ? 'good' : 'weak', 'Recommended'];
}

function reasonText({ best, types }: ChoiceReport, type: TypeChoice): string {
  if (type.ftype === types[0]?.ftype) return '';
  return type.ftype === best?.ftype
    ? 'No better one fits.'
    : 'Larger files fit too, but run slower.';
}

function speedText(type: TypeChoice, recommended: TypeChoice | undefined): string {
  if (!type.fits || !type.relativeSpeed || !recommended?.relativeSpeed) return '';
  const ratio = (type.relativeSpeed / recommended.relativeSpeed).toFixed(1);
  return `It should run at about ${ratio} times the speed of the recommended file.`;
}

function NoFit({ report }: { report: ChoiceReport }) {
  const [smallest] = report.types.toSorted((a, b) => a.bytes - b.bytes);
  return (
    <div class="verdict bad">
      <p class="eyebrow">Nothing fits</p>
      <p class="figure">Too little memory</p>
      <p>
        {smallest && placementText(report, smallest, 'Even the smallest file')} Take a smaller
        model, or enter the sizes of a larger computer.
      </p>
    </div>
  );
}

function ContextAdvice({ report, onContext }: Pick<SizeStepProps, 'report' | 'onContext'>) {
  const offer = (text: string, tokens: number) => (
    <p key={text} class="caveat">
      {text}{' '}
      <button type="button" class="link" onClick={() => onContext(tokens)}>
        Use {tokens} tokens
      </button>
    </p>
  );
  return report.advice.map((advice) => {
    if (advice.kind === 'trained-context')
      return offer('The model was not trained for such a long context.', advice.tokens);
    if (advice.kind === 'shorter-context' && report.best?.quality !== 'good')
      return offer(`${advice.ftype} fits with a shorter context.`, advice.tokens);
    return null;
  });
}
