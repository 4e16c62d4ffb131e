/** Plots the size of each type against its typical error, with the largest files that the card and the RAM can take. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ChoiceReport, TypeChoice, Verdict } from '../../proto/reports/choice.ts';
import { bytesText } from '../../proto/sizes.ts';
import type { Target } from './memory-fields.tsx';
import { findTypicalError, gigabytes, qualityText } from './wording.ts';

// In pixels.
const HEIGHT = 276;
const [LEFT, RIGHT, TOP, BOTTOM] = [82, 6, 42, 26];
const TICK_SPACE = 76;
const LABEL_WIDTH = 190;
const [ERROR_MIN, ERROR_MAX] = [0.001, 4];
// The last verdict has no upper bound, so a greater error is drawn here.
const POINT_ERROR_MAX = 2.4;
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
// A limit that is further to the right would squeeze the points together.
const LIMIT_RATIO_MAX = 1.6;

interface ChartProps {
  readonly report: ChoiceReport;
  readonly target: Target;
  /** The smallest first. */
  readonly types: readonly TypeChoice[];
  readonly selected: TypeChoice | undefined;
  readonly onSelect: (type: string) => void;
}

interface Limit {
  readonly kind: 'card' | 'memory';
  readonly label: string;
  /** For a narrow chart. */
  readonly shortLabel: string;
  readonly bytes: number;
}

interface Scale {
  readonly right: number;
  readonly ticks: readonly number[];
  readonly maxBytes: number;
  x(bytes: number): number;
  label(bytes: number): string;
}

function y(error: number): number {
  const clamped = Math.min(ERROR_MAX, Math.max(ERROR_MIN, error));
  const share = Math.log(clamped / ERROR_MIN) / Math.log(ERROR_MAX / ERROR_MIN);
  return HEIGHT - BOTTOM - share * (HEIGHT - BOTTOM - TOP);
}

function listLimits({ limits }: ChoiceReport, { ramBytes, vramBytes }: Target): Limit[] {
  const ram = `${gigabytes(ramBytes)} GB of RAM`;
  if (limits.cardBytes === undefined)
    return [
      {
        kind: 'memory',
        label: `fits ${ram}`,
        shortLabel: 'fits the RAM',
        bytes: limits.memoryBytes,
      },
    ];
  return [
    {
      kind: 'memory',
      label: `fits card + ${ram}`,
      shortLabel: 'fits card + RAM',
      bytes: limits.memoryBytes,
    },
    {
      kind: 'card',
      label: `fits the ${gigabytes(vramBytes)} GB card`,
      shortLabel: 'fits the card',
      bytes: limits.cardBytes,
    },
  ];
}

function makeScale(types: readonly TypeChoice[], limits: readonly Limit[], width: number): Scale {
  const sizes = types.map(({ bytes }) => bytes);
  const isInView = (bytes: number) => bytes > 0 && bytes <= LIMIT_RATIO_MAX * Math.max(...sizes);
  const shown = [...sizes, ...limits.map(({ bytes }) => bytes).filter(isInView)];
  const [least, most] = [Math.min(...shown), Math.max(...shown)];
  const margin = Math.max(0.07 * (most - least), 0.01 * most);
  const [minBytes, maxBytes] = [Math.max(0, least - margin), most + margin];
  const right = width - RIGHT;
  const x = (bytes: number): number =>
    LEFT + Math.min(1, Math.max(0, (bytes - minBytes) / (maxBytes - minBytes))) * (right - LEFT);
  const power = Math.min(UNITS.length - 1, Math.floor(Math.log(maxBytes) / Math.log(1024)));
  const unit = 1024 ** power;
  const label = (bytes: number): string => `${Number((bytes / unit).toFixed(2))} ${UNITS[power]}`;
  const wanted = ((maxBytes - minBytes) * TICK_SPACE) / (right - LEFT);
  const steps = [0.01, 0.1, 1, 10, 100].flatMap((tens) => [1, 2, 5].map((n) => n * tens * unit));
  const step = steps.find((each) => each >= wanted) ?? maxBytes;
  const first = Math.ceil(minBytes / step);
  const ticks = Array.from(
    { length: Math.ceil(maxBytes / step) - first },
    (_, at) => (first + at) * step,
  );
  return {
    right,
    maxBytes,
    x,
    label,
    ticks: ticks.filter((bytes) => x(bytes) > LEFT + 12 && x(bytes) < width - TICK_SPACE / 2),
  };
}

function useWidth() {
  const element = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0));
    if (element.current) observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return { element, width };
}

export function SizeChart(props: ChartProps) {
  const { report, target, types } = props;
  const { element, width } = useWidth();
  const limits = listLimits(report, target);
  const scale = makeScale(types, limits, width);
  const summary = limits.map(
    ({ label, bytes }) => `Up to ${bytesText(Math.max(0, bytes))} ${label}.`,
  );
  return (
    <div ref={element} class="size-chart">
      {width > LEFT + RIGHT && (
        <svg
          width={width}
          height={HEIGHT}
          role="img"
          aria-label={`File size against typical error. ${summary.join(' ')}`}
        >
          <rect class="zone" x={LEFT} y={TOP} width={scale.right - LEFT} height={y(0) - TOP} />
          {limits.map((limit, row) => (
            <LimitZone key={limit.kind} limit={limit} row={row + 2 - limits.length} scale={scale} />
          ))}
          <Bands verdicts={report.verdicts} right={scale.right} />
          <text x={LEFT - 10} y={TOP - 9} class="axis end">
            error ↑
          </text>
          <text x={LEFT - 22} y={HEIGHT - 5} class="axis end">
            size →
          </text>
          {scale.ticks.map((bytes) => (
            <text key={bytes} x={scale.x(bytes)} y={HEIGHT - 5} class="middle">
              {scale.label(bytes)}
            </text>
          ))}
          <Points {...props} scale={scale} />
        </svg>
      )}
    </div>
  );
}

function LimitZone({ limit, row, scale }: { limit: Limit; row: number; scale: Scale }) {
  const { kind, label, shortLabel, bytes } = limit;
  const [x, top] = [scale.x(bytes), 4 + 18 * row];
  const isBeyond = bytes > scale.maxBytes;
  // The label ends at its own line or starts there, so that it cannot be read as another line's.
  // The lower row has the title of the axis at its left.
  const [roomLeft, roomRight] = [x - (row === 0 ? 0 : LEFT), scale.right - x];
  const wanted = Math.max(roomLeft, roomRight) < LABEL_WIDTH ? shortLabel : label;
  const isLeft = isBeyond || roomLeft > roomRight;
  const text = isBeyond ? `${wanted} →` : isLeft ? wanted : `← ${wanted}`;
  return (
    <g class={`limit-${kind}`}>
      <rect x={LEFT} y={TOP} width={x - LEFT} height={y(0) - TOP} />
      {!isBeyond && <line x1={x} x2={x} y1={top} y2={y(0)} />}
      <text
        x={isBeyond ? x : x + (isLeft ? -7 : 7)}
        y={top + 11}
        class={isLeft ? 'end' : undefined}
      >
        {text}
      </text>
    </g>
  );
}

function Bands({ verdicts, right }: { verdicts: readonly Verdict[]; right: number }) {
  return verdicts.map(({ below, text }, at) => {
    const [top, bottom] = [y(below), y(verdicts[at - 1]?.below ?? 0)];
    const lines = text.replace(/:.*| to the original/, '').split(/ (?=the original)/);
    return (
      <g key={text} class="band">
        {top > TOP && <line x1={LEFT} x2={right} y1={top} y2={top} />}
        {lines.map((line, row) => (
          <text
            key={line}
            x={LEFT - 10}
            y={(top + bottom) / 2 + 4 + 15 * (row - (lines.length - 1) / 2)}
            class="end"
          >
            {line}
          </text>
        ))}
      </g>
    );
  });
}

function Points({ report, types, selected, onSelect, scale }: ChartProps & { scale: Scale }) {
  const points = types.flatMap((type) => {
    const error = findTypicalError(report, type);
    return error === undefined
      ? []
      : { type, error, x: scale.x(type.bytes), y: y(Math.min(error, POINT_ERROR_MAX)) };
  });
  // A type that is larger and worse than another would make the line zigzag.
  const frontier = points.filter(
    (point) => !points.some(({ x, error }) => x <= point.x && error < point.error),
  );
  const chosen = points.find(({ type }) => type === selected);
  return (
    <>
      <polyline points={frontier.map((point) => `${point.x},${point.y}`).join(' ')} />
      {chosen && <line class="drop" x1={chosen.x} x2={chosen.x} y1={chosen.y} y2={y(0)} />}
      {points.map(({ type, error, ...at }) => (
        // biome-ignore lint/a11y/noStaticElementInteractions: the radio buttons below the chart do the same
        <g
          key={type.ftype}
          class={type.fits ? 'point' : 'point over'}
          onClick={() => onSelect(type.ftype)}
        >
          <title>{`${type.ftype}, ${bytesText(type.bytes)}. ${qualityText(report, type)} (KL divergence ${error}).`}</title>
          <circle class={type === selected ? 'halo' : 'reach'} cx={at.x} cy={at.y} r={12} />
          <circle cx={at.x} cy={at.y} r={type === selected ? 6.5 : 4.5} />
        </g>
      ))}
    </>
  );
}
