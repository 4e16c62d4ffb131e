/** The computer that will run the file. It starts as this one, and the user may describe another. */

import { useEffect, useState } from 'preact/hooks';
import type { MemoryOptions } from '../../proto/reports/choice-options.ts';
import { type Computer, usableRamBytes } from '../../proto/reports/computer.ts';
import { SettledInput } from './fields.tsx';
import { useNavigation } from './shared/form-address.tsx';
import { GIB, gigabytes } from './wording.ts';

export interface Target {
  readonly ramBytes: number;
  /** The part of the RAM that this computer gives a model; undefined once the user has changed the RAM. */
  readonly usableBytes?: number | undefined;
  /** 0 without a card. */
  readonly vramBytes: number;
  /** Undefined for the command line's default. */
  readonly context: number | undefined;
  readonly cacheType?: MemoryOptions['cacheType'];
}

export function toTarget({ ramBytes, usableBytes, card }: Computer): Target {
  return { ramBytes, usableBytes, vramBytes: card?.vramBytes ?? 0, context: undefined };
}

export function toMemoryOptions(target: Target): MemoryOptions {
  const { ramBytes, usableBytes = usableRamBytes(ramBytes), vramBytes, context } = target;
  return {
    fitsBytes: usableBytes,
    vramBytes: vramBytes || undefined,
    context,
    cacheType: target.cacheType,
  };
}

const CONTEXTS = [2, 4, 8, 16, 32, 64, 128].map((count) => count * 1024);
const countText = (tokens: number): string =>
  tokens % 1024 === 0 ? `${tokens / 1024}k` : `${tokens}`;
const GB_MIN = 0.01;
const GB_MAX = 8192;

/** The bytes of a size such as `16` or `7,5 GB`; 0 for an empty text, and undefined for any other. */
export function parseGigabytes(text: string | undefined): number | undefined {
  const size = Number(text?.replace(',', '.').replace(/ *(gi?b?)?\s*$/i, ''));
  return size === 0 || (size >= GB_MIN && size <= GB_MAX) ? Math.round(size * GIB) : undefined;
}

interface MemoryFieldsProps {
  readonly computer: Computer;
  readonly target: Target;
  /** The context of the last answer. */
  readonly context: number;
  readonly onEdit: () => void;
  /** Reports whether a field has no usable number. */
  readonly onInvalid: (isInvalid: boolean) => void;
  readonly onChange: (target: Target) => void;
  /** @param tokens undefined for the automatic context */
  readonly onContext: (tokens: number | undefined) => void;
}

export function MemoryFields(props: MemoryFieldsProps) {
  const { computer, target, context, onEdit, onInvalid, onChange, onContext } = props;
  /** What the user has typed into a field, if it is not a size. */
  const [wrong, setWrong] = useState<{ ram?: string | undefined; card?: string | undefined }>({});
  useNavigation(() => setWrong({}));
  const isInvalid = wrong.ram !== undefined || wrong.card !== undefined;
  useEffect(() => {
    onInvalid(isInvalid);
    return () => onInvalid(false);
  }, [isInvalid]);
  const detected = toTarget(computer);
  const isChanged =
    target.ramBytes !== detected.ramBytes || target.vramBytes !== detected.vramBytes;
  const contexts = [...new Set(CONTEXTS.concat(target.context ?? []))].sort((a, b) => a - b);
  const reset = (): void => {
    // The button is about to disappear.
    document.getElementById('ram')?.focus();
    setWrong({});
    onChange({ ...detected, context: target.context });
  };
  const lacksSize = computer.unknownCard !== undefined && target.vramBytes === 0;
  return (
    <div class="memory">
      <div class="fields">
        <SizeField
          label="RAM"
          bytes={target.ramBytes}
          wrongText={wrong.ram}
          onEdit={onEdit}
          onWrong={(ram) => setWrong((old) => ({ ...old, ram }))}
          onChange={(ramBytes) => onChange({ ...target, ramBytes })}
        />
        <SizeField
          label="Graphics card"
          bytes={target.vramBytes}
          isOptional
          wrongText={wrong.card}
          onWrong={(card) => setWrong((old) => ({ ...old, card }))}
          onEdit={onEdit}
          onChange={(vramBytes) => onChange({ ...target, vramBytes })}
        />
        <div class="field">
          <label for="context">Context</label>
          <select
            id="context"
            value={target.context ?? ''}
            onChange={(event) => onContext(Number(event.currentTarget.value) || undefined)}
          >
            <option value="">{target.context ? 'Automatic' : `Auto: ${countText(context)}`}</option>
            {contexts.map((count) => (
              <option key={count} value={count}>
                {countText(count)} tokens
              </option>
            ))}
          </select>
        </div>
      </div>
      {isInvalid && (
        <p class="short small" role="alert">
          Enter a number of GB, such as 16.
        </p>
      )}
      {lacksSize && (
        <p class="short small" role="status">
          How much memory does your graphics card ({computer.unknownCard}) have? Enter it above, or
          the file is chosen for the RAM alone.
        </p>
      )}
      <p class="quiet small">
        {detectedText(computer)}{' '}
        {isChanged || isInvalid ? (
          <button type="button" class="link" onClick={reset}>
            Use these
          </button>
        ) : (
          'For another computer, change them.'
        )}
      </p>
    </div>
  );
}

function detectedText(computer: Computer): string {
  const { ramBytes, usableBytes, card, unknownCard, hasUnifiedMemory } = computer;
  const ram = `Detected: ${gigabytes(ramBytes)} GB`;
  if (hasUnifiedMemory)
    return `${ram} of unified memory, of which a model may use ${gigabytes(usableBytes)} GB.`;
  if (unknownCard !== undefined) return `${ram} of RAM, and a graphics card of unknown size.`;
  if (card === undefined) return `${ram} of RAM, and no graphics card.`;
  return `${ram} of RAM, and ${card.name} with ${gigabytes(card.vramBytes)} GB.`;
}

interface SizeFieldProps {
  readonly label: string;
  readonly bytes: number;
  /** Whether an empty field stands for 0. */
  readonly isOptional?: boolean;
  readonly wrongText: string | undefined;
  readonly onWrong: (text: string | undefined) => void;
  readonly onEdit: () => void;
  readonly onChange: (bytes: number) => void;
}

function SizeField(props: SizeFieldProps) {
  const { label, bytes, isOptional = false, wrongText, onEdit, onWrong, onChange } = props;
  const id = label.toLowerCase().replace(' ', '-');
  const [typed, setTyped] = useState<{ text: string; bytes: number }>();
  const rounded = bytes === 0 ? '' : String(gigabytes(bytes));
  const value = wrongText ?? (typed?.bytes === bytes ? typed.text : rounded);
  const settle = (text: string): void => {
    const size = parseGigabytes(text);
    const isValid = size !== undefined && (size > 0 || isOptional);
    // The field shows a detected size rounded.
    const next = isValid && text !== rounded ? size : bytes;
    setTyped(isValid ? { text, bytes: next } : undefined);
    onWrong(isValid ? undefined : text);
    onChange(next);
  };
  const isInvalid = wrongText !== undefined;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <div class="unit">
        <SettledInput
          id={id}
          value={value}
          onEdit={onEdit}
          onSettle={settle}
          attributes={{
            inputMode: 'decimal',
            placeholder: isOptional ? 'none' : '',
            'aria-invalid': isInvalid,
            'aria-describedby': `${id}-unit`,
          }}
        />
        <span id={`${id}-unit`}>GB</span>
      </div>
    </div>
  );
}
