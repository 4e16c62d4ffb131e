/** Options for the target size of a mix, and the memory that a file must fit in. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { type CacheType, cacheType } from '../../proto/requests/cache-types.ts';
import type { GpuMemory, QuantizeRequest } from '../../proto/requests/requests.ts';
import { parseSize } from '../../proto/sizes.ts';
import { memorySize, wholeNumber } from './option-values.ts';

type Sizes = NonNullable<QuantizeRequest['sizes']>;

export const VRAM_HELP =
  'size of the graphics card, such as 8GB; --fits is then the free RAM beside it';

export function withSizeOptions(command: Command) {
  return command
    .option('--best', 'make the file with the least error for its size; takes much longer')
    .option(
      '--size <sizes>',
      'search for the best mix of this size: 15GiB, 4.5GB, or that of a type (repeatable)',
      fileSizes,
      [],
    )
    .option(
      '--fits <size>',
      'size the file to run in this much free VRAM or RAM, such as 16GB (here GB means GiB)',
      memorySize,
    )
    .option('--vram <sizes>', `${VRAM_HELP}. A list makes a file for each card`, cardSizes)
    .option(
      '--fits-ctx <tokens>',
      'context length that must also fit, such as 32k (default: 8k)',
      contextTokens,
    )
    .addOption(cacheTypeOption())
    .option('--target-size <size>', 'alias for --size, in steps of 1024, such as 4g', targetSize)
    .addOption(
      new Option('--target-bpw <bits>', 'like --size, in bits per weight')
        .argParser(targetBits)
        .conflicts('targetSize'),
    );
}

export function cacheTypeOption() {
  return new Option(
    '--cache-type <type>',
    'type of the KV cache that must fit: f16, q8_0 or q4_0 (default: f16)',
  ).argParser(parseCacheType);
}

export function parseCacheType(text: string): CacheType | 'f16' {
  const name = text.toLowerCase();
  const type = name === 'f16' ? name : cacheType.safeParse(name).data;
  if (type !== undefined) return type;
  throw new InvalidArgumentError('Write f16, q8_0 or q4_0.');
}

function targetSize(text: string): Sizes[number] {
  const bytes = parseSize(text, 1024) ?? 0;
  if (bytes > 0) return { bytes };
  throw new InvalidArgumentError('Write it as 4g, 4.5GiB, 600m or bytes.');
}

function targetBits(text: string): Sizes[number] {
  const bitsPerWeight = Number(text);
  if (bitsPerWeight > 0 && bitsPerWeight <= 16) return { bitsPerWeight };
  throw new InvalidArgumentError('Write a number above 0 and up to 16, such as 4.25.');
}

interface MemoryOptions {
  readonly fits?: number;
  readonly vram?: number;
  readonly fitsCtx?: number;
  readonly cacheType?: CacheType | 'f16';
}

/** The KV cache that must fit beside the file. */
export function cacheOf({
  fitsCtx,
  cacheType,
}: Pick<MemoryOptions, 'fitsCtx' | 'cacheType'>): Pick<GpuMemory, 'context' | 'cacheType'> {
  return { context: fitsCtx, ...(cacheType && cacheType !== 'f16' && { cacheType }) };
}

export function gpuOf({ vram, fits, ...cache }: MemoryOptions): GpuMemory | undefined {
  return vram === undefined ? undefined : { vramBytes: vram, ramBytes: fits, ...cacheOf(cache) };
}

type CardsOptions = Omit<MemoryOptions, 'vram'> & { readonly vram?: readonly number[] };

export function listGpus({ vram = [], ...memory }: CardsOptions): GpuMemory[] {
  return vram.flatMap((card) => gpuOf({ ...memory, vram: card }) ?? []);
}

/** A single card without `--fits` is no size, since it may only describe the machine for a type. */
export function sizesOf(
  options: CardsOptions & { size: Sizes; targetSize?: Sizes[number]; targetBpw?: Sizes[number] },
  command: Pick<Command, 'error'>,
): Sizes | undefined {
  const { fits, fitsCtx } = options;
  const target = options.targetSize ?? options.targetBpw;
  const size = target === undefined ? options.size : [...options.size, target];
  const gpus = listGpus(options);
  const [gpu] = gpus;
  if (gpus.length > 1) return [...size, ...gpus];
  if (fits !== undefined) return [...size, gpu ?? { fitsBytes: fits, ...cacheOf(options) }];
  if (gpu === undefined && fitsCtx !== undefined)
    command.error('error: --fits-ctx needs --fits or --vram');
  if (gpu === undefined && options.cacheType !== undefined)
    command.error('error: --cache-type needs --fits or --vram');
  return size.length > 0 ? size : undefined;
}

/**
 * Explains combinations of options that work, but probably do not do what the user expects.
 * @param args as typed, since a repeated option keeps only its last value
 */
export function listMemoryWarnings(
  { vram, fits, ram, type = [] }: MemoryOptions & { ram?: string; type?: readonly string[] },
  args: readonly string[],
): string[] {
  if (vram === undefined) return [];
  const cards = args.filter((word) => /^--vram(=|$)/.test(word));
  return [
    cards.length > 1 &&
      'only the last --vram counts: give the sum for two cards, and free RAM as --fits',
    ram !== undefined &&
      fits === undefined &&
      `--ram limits the memory of quantd itself. To let the model use RAM beside the card, give the free RAM as --fits`,
    type.length > 0 &&
      fits !== undefined &&
      `--fits asks for another file, the largest that fits. Leave it out to make only ${type.join(', ')}`,
  ].filter((text) => text !== false);
}

/** As hubs and disks count them, GB are decimal and GiB binary. A name stands for the size of that type. */
export function fileSizes(text: string, before: Sizes): Sizes {
  // PowerShell may turn commas into spaces, but the word after a bare number is its unit.
  const sizes = text.split(/,|(?<!\b\d+) /).map((one): Sizes[number] => {
    if (/^[A-Z][\w-]*$/i.test(one)) return { type: one };
    const bytes = parseSize(one, 1000) ?? 0;
    if (bytes > 0) return { bytes };
    throw new InvalidArgumentError('Write it as 15GiB, 4.5GB, bytes, or a type such as Q4_K_M.');
  });
  return [...before, ...sizes];
}

/** A comma after a digit separates nothing: it is a mistyped decimal point. */
export function cardSizes(text: string): number[] {
  return text.split(/(?<!\d),/).map((one) => memorySize(one));
}

export function contextTokens(text: string): number {
  return wholeNumber(1)(text.replace(/^(\d{1,6})k$/i, (_, count) => String(count * 1024)));
}
