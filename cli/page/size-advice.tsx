/** The ways to a better or faster file that `quantd choose` has found, each with the button that takes it. */

import {
  type ChoiceAdvice,
  type ChoiceReport,
  isUsable,
  type TypeChoice,
} from '../../proto/reports/choice.ts';
import { changeForm } from './shared/form-address.tsx';
import { enoughRamText } from './wording.ts';

function Offer({ text, action, onClick }: { text: string; action: string; onClick: () => void }) {
  return (
    <p class="caveat">
      {text}{' '}
      <button type="button" class="link" onClick={onClick}>
        {action}
      </button>
    </p>
  );
}

function findAdvice<Kind extends ChoiceAdvice['kind']>({ advice }: ChoiceReport, kind: Kind) {
  return advice.find((one): one is Extract<ChoiceAdvice, { kind: Kind }> => one.kind === kind);
}

/** Says how much RAM a usable file needs, if none fits. */
export function RamAdvice({ report }: { report: ChoiceReport }) {
  const advice = findAdvice(report, 'more-ram');
  if (advice === undefined) return null;
  return (
    <p class="caveat">
      For a usable file ({advice.ftype}), {enoughRamText(advice.ramBytes)}.
    </p>
  );
}

interface CardOfferProps {
  readonly report: ChoiceReport;
  readonly selected: TypeChoice | undefined;
  readonly onSelect: (type: string) => void;
}

/** Offers the best file that stays on the card while the selected one does not. */
export function CardOffer({ report, selected, onSelect }: CardOfferProps) {
  const onCard = report.onCard ?? report.recommended;
  if (!selected?.offload?.isSplit || onCard?.offload?.isSplit !== false || !isUsable(onCard))
    return null;
  const speedup = ((onCard.relativeSpeed ?? 1) / (selected.relativeSpeed ?? 1)).toFixed(1);
  const select = (): void => {
    onSelect(onCard.ftype);
    // The button is about to disappear.
    document.querySelector<HTMLElement>(`.types input[value="${onCard.ftype}"]`)?.focus();
  };
  const text = `${onCard.ftype} stays on the graphics card, and should run about ${speedup} times as fast.`;
  return <Offer text={text} action={`Take ${onCard.ftype}`} onClick={select} />;
}

/** One element for both directions, so that the button keeps the focus. */
export function CacheOffer({ report }: { report: ChoiceReport }) {
  if (report.cacheType !== undefined) {
    const text = `This counts a ${report.cacheType} cache for the context, as the llama.cpp command will ask for. Ollama and LM Studio need their own setting.`;
    const undo = (): void => changeForm({ cache: undefined });
    return <Offer text={text} action="Use the usual cache" onClick={undo} />;
  }
  const advice = findAdvice(report, 'cache-type');
  if (advice === undefined) return null;
  const { ftype, isOnCard, cacheType } = advice;
  const text = `With an 8-bit cache for the context, ${ftype} ${isOnCard ? 'stays on the graphics card' : 'fits'}.`;
  const use = (): void => changeForm({ cache: cacheType, type: undefined });
  return <Offer text={text} action="Use an 8-bit cache" onClick={use} />;
}

/** For a computer without a graphics card, in whose RAM no good file fits. */
export function CardAdvice({ report }: { report: ChoiceReport }) {
  if (report.gpu !== undefined || report.best?.quality === 'good') return null;
  const text = findAdvice(report, 'card-and-ram')
    ? 'A mixture of experts runs well on a graphics card and RAM together.'
    : "A graphics card's memory adds to the RAM.";
  const focus = (): void => document.getElementById('graphics-card')?.focus();
  return <Offer text={text} action="Enter a card's size" onClick={focus} />;
}
