/**
 * Suggests the full command that the user probably meant when the command line is invalid.
 *
 *   arguments, the known commands ──▶ suggestCommand ──▶ `quantd quantize in.gguf --type Q4_K_M --out out.gguf`
 *
 * People type what llama-quantize, llama-imatrix and convert_hf_to_gguf.py take, use spaces instead of commas,
 * and leave out what they do not know yet.
 */

import type { CommandUnknownOpts, Option } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { isGpuSize } from '../../proto/requests/limit-options.ts';

/** Other tools' names for quantd's options; SOURCE is an argument. */
const otherNames: ReadonlyMap<string, string> = new Map(
  Object.entries({
    '--out': '-o --output --outfile --out-file --output-file --outdir --out-dir --output-dir',
    '--type': '-t -q --types --quant --quants --quantize --quantization --qtype --ftype --outtype',
    '--calibration': '-f --file --text --dataset --calibration-data --calibration-file',
    '--ctx': '--ctx-size',
    '--publish': '--repo --upload --push',
    '--vram': '--gpu --gpu-memory',
    // Most commands have options with these names, which come first.
    '--fits': '--ram --memory',
    '--fits-ctx': '--ctx --context',
    '--cache-type': '-ctk -ctv --cache-type-k --cache-type-v --kv-cache-type',
    SOURCE: '-m -i --model --source --input',
    // quantd decides by itself which layers run on a graphics card.
    '': '-ngl --gpu-layers --n-gpu-layers',
  }).flatMap(([own, names]) => names.split(' ').map((name) => [name, own] as const)),
);

/** What other tools call quantd's commands. */
const synonyms: ReadonlyMap<string, string> = new Map(
  Object.entries({
    runs: 'ls list ps queue jobs',
    'cancel --all': 'stop kill',
    'service remove': 'down',
  }).flatMap(([own, names]) => names.split(' ').map((name) => [name, own] as const)),
);

/** The lines of commander's error, without a guess by spelling that would contradict the one by meaning. */
export function explainUsageError(args: readonly string[], errorText: string): string[] {
  const [error = '', ...guess] = errorText.trimEnd().split('\n');
  if (args[0] === 'resume' || args[0] === 'continue')
    return [error, '(To resume a run, repeat the command that started it.)'];
  return suggestSynonym(args) !== undefined || hasOtherName(error) ? [error] : [error, ...guess];
}

/** Whether the unknown option is one of another tool or another command, and so no typo: `--vram` is not `--ram`. */
function hasOtherName(errorText: string): boolean {
  const name = /unknown option '([^'=]+)/.exec(errorText)?.[1];
  return name !== undefined && [...otherNames].flat().includes(name);
}

/** For a command of another tool, or `--data DIR` before the command. */
function suggestSynonym(args: readonly string[]): string | undefined {
  const [first = '', ...rest] = args;
  if (first === '--data' && rest.length > 1) {
    return ['quantd', ...[...args.slice(2), ...args.slice(0, 2)].map(shellWord)].join(' ');
  }
  const own = synonyms.get(first);
  if (own === undefined) return undefined;
  const command = /^\d+$/.test(rest[0] ?? '') ? own.replace(' --all', '') : own;
  return ['quantd', command, ...rest.map(shellWord)].join(' ');
}

/** Options that take comma-separated values. */
const lists: readonly string[] = ['--type', '--calibration'];
/** Options that say what to make, in place of --type. */
const typeSources: readonly string[] = ['--recipe', '--fits', '--vram', '--size'];
const TYPE = /^(I?Q\d|TQ\d|BF16$|F16$|F32$|FP16$|MXFP4|NVFP4|COPY$)[A-Z0-9_,]*$/i;

class Words {
  readonly #command: CommandUnknownOpts;
  readonly #arguments: string[] = [];
  readonly #options = new Map<string, string[]>();

  constructor(command: CommandUnknownOpts) {
    this.#command = command;
  }

  /** @returns whether every argument was assigned */
  take(args: readonly string[]): boolean {
    const rest = [...args];
    for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
      if (!/^-[a-z-]/i.test(word)) this.#arguments.push(word);
      else if (!this.#takeOption(word, rest)) return false;
    }
    return this.#arguments.length === 0 || this.#place();
  }

  #takeOption(word: string, rest: string[]): boolean {
    const [, name = word, inline] = /^(--[^=]+)=(.*)$/s.exec(word) ?? [];
    const isVram = name === '--gpu' && isGpuSize(inline ?? rest[0] ?? '');
    const option = this.#optionOf(isVram ? '--vram' : name);
    const own = option?.long ?? otherNames.get(name);
    if (own === undefined) return false;
    const takes = option === undefined || option.required;
    const value = inline ?? (takes && !rest[0]?.startsWith('-') ? rest.shift() : undefined);
    if (option?.required && value === undefined) return false;
    return this.#add(own, value);
  }

  #optionOf(name: string): Option | undefined {
    return this.#command.options.find(({ short, long }) => short === name || long === name);
  }

  #add(name: string, value: string | undefined): boolean {
    if (name === 'SOURCE' && value !== undefined) this.#arguments.unshift(value);
    if (name === 'SOURCE' || name === '') return true;
    // The number of threads, as llama.cpp's tools take it.
    const isThreads = name === '--type' && /^\d+$/.test(value ?? '');
    const own = this.#optionOf(isThreads ? '--threads' : name)?.long;
    if (own === undefined || own === null) return false;
    this.#options.set(own, [
      ...(this.#options.get(own) ?? []),
      ...(value === undefined ? [] : [value]),
    ]);
    return true;
  }

  /** Assigns each surplus argument to the option that it belongs to. */
  #place(): boolean {
    const [source, ...more] = this.#arguments.filter((word) => !this.#isType(word));
    const types = this.#arguments.filter((word) => this.#isType(word));
    this.#arguments.splice(0, this.#arguments.length, ...(source === undefined ? [] : [source]));
    return (
      types.every((type) => this.#add('--type', type)) &&
      more.every((word) => {
        if (/^\d+$/.test(word)) return this.#add('--threads', word);
        const isText = /\.(txt|jsonl?|raw)$/i.test(word);
        if (isText && this.#add('--calibration', word)) return true;
        // A plan writes nothing, so its second argument is no output.
        if (this.#command.name() === 'plan') return false;
        const needed = this.#command.options.filter(({ mandatory }) => mandatory);
        const lacking = ['--out', ...needed.map(({ long }) => long ?? '')].find((name) => {
          return !this.#options.has(name) && this.#optionOf(name) !== undefined;
        });
        return lacking !== undefined && this.#add(lacking, word);
      })
    );
  }

  #isType(word: string): boolean {
    return TYPE.test(word) && this.#optionOf('--type') !== undefined;
  }

  /** The whole command; upper-case placeholders stand for what the error reports as missing. */
  text(errorText: string): string {
    const { options, registeredArguments } = this.#command;
    const places = registeredArguments.flatMap((argument, index) => {
      const word = this.#arguments[index];
      if (word !== undefined) return [shellWord(word)];
      const isNeeded = argument.required || errorText.includes(`argument '${argument.name()}'`);
      return isNeeded ? [argument.name().toUpperCase()] : [];
    });
    const choosesTypes = this.#command.name() === 'release';
    const needsType =
      this.#optionOf('--type') !== undefined &&
      !choosesTypes &&
      !typeSources.some((name) => this.#options.has(name));
    const needed = options.filter(({ mandatory, long, flags }) => {
      const isNeeded = mandatory || errorText.includes(`'${flags}' not`);
      return (isNeeded || (long === '--type' && needsType)) && !this.#options.has(long ?? '');
    });
    const given = [...this.#options].flatMap(([name, values]) => {
      if (values.length === 0) return [name];
      const joined = lists.includes(name) ? [values.join(',')] : values;
      return joined.flatMap((value) => [name, shellWord(value)]);
    });
    const lacking = needed.flatMap(({ long, flags }) => {
      const example = this.#command.name() === 'convert' ? 'BF16' : 'Q4_K_M';
      const name = /<([^>]+)/.exec(flags)?.[1]?.toUpperCase() ?? 'VALUE';
      return [long ?? '', long === '--type' ? example : name];
    });
    return ['quantd', this.#command.name(), ...places, ...given, ...lacking].join(' ');
  }
}

/**
 * @param args the arguments after `quantd`
 * @param errorText the error, which may name the command or option that is meant
 * @returns undefined if nothing better than what was typed is known
 */
export function suggestCommand(
  program: CommandUnknownOpts,
  args: readonly string[],
  errorText: string,
): string | undefined {
  const synonym = suggestSynonym(args);
  if (synonym !== undefined) return synonym;
  // A value that is wrong stays wrong in another order.
  if (/ invalid|cannot be| is needed/.test(errorText)) return undefined;
  const [, guess = ''] = /Did you mean (\S+)\?/.exec(errorText) ?? [];
  const typed = program.commands.find((command) => command.name() === args[0]);
  const meant = typed ?? program.commands.find((command) => command.name() === guess);
  // A model or a type in place of a command.
  const isModel = meant === undefined && /[/.]|^I?Q\d/i.test(args[0] ?? '');
  const command = isModel ? program.commands.find((each) => each.name() === 'quantize') : meant;
  if (command === undefined || command.commands.length > 0) return undefined;
  const text = errorText.includes('needs --calibration') ? ['--calibration', 'default'] : [];
  const rest = [...(isModel ? args : args.slice(1)), ...text];
  const found = new Words(command);
  const corrected = replaceWrongOption(command, rest, guess, errorText);
  if (corrected === undefined || !found.take(corrected)) return undefined;
  const right = found.text(errorText);
  return right === ['quantd', ...args.map(shellWord)].join(' ') ? undefined : right;
}

/** @returns undefined if the similar option needs a value, and the next word is something else, such as the source */
function replaceWrongOption(
  command: CommandUnknownOpts,
  words: readonly string[],
  guess: string,
  errorText: string,
): readonly string[] | undefined {
  const wrong = words.findIndex((word) => errorText.includes(`'${word}'`));
  if (wrong < 0 || !guess.startsWith('--') || hasOtherName(errorText)) return words;
  const option = command.options.find(({ long }) => long === guess);
  try {
    if (option?.required) option.parseArg?.(words[wrong + 1] ?? '', option.defaultValue);
    return words.with(wrong, guess);
  } catch {
    return undefined;
  }
}
