/**
 * Formats conversations with a model's own template.
 *
 *   Jinja text + names of special tokens ──▶ openChatTemplate ──▶ render(messages) ──▶ text
 *
 * The template is untrusted code. @huggingface/jinja runs it without access to this process. Its time, its
 * ranges and its result have limits, and its date is fixed, so that the same messages always give the same text.
 */

import { createContext, Script } from 'node:vm';
import { Environment, type Interpreter, parse, tokenize } from '@huggingface/jinja';
import { describeInvisible } from '../../../proto/encoding/invisible.ts';
import { FaultError } from '../../../proto/fault.ts';
import { hintOf } from '../../../proto/remedy.ts';
import type { ChatTemplate } from '../../ports/index.ts';
import { MissingBuiltin } from './jinja-builtins.ts';
import { rewriteSyntax, type Token } from './jinja-syntax.ts';
import { whyLlamaRefuses } from './llama-syntax.ts';
import { BasicInterpreter, FullInterpreter } from './python-jinja.ts';
import { FIXED_TIME, localTime, strftime } from './strftime.ts';
import { textFaults } from './text-faults.ts';

// Published templates take a few milliseconds; the rest is for busy machines.
const RENDER_MS_MAX = 2000;
// There are thousands of messages at most, and a list of this many numbers is small.
const RANGE_MAX = 100_000;
// The limit of a calibration file.
const RENDERED_CHARACTERS_MAX = 64 * 1024 * 1024;
// The part of a template's error that is shown.
const ERROR_CHARACTERS_MAX = 200;

interface ChatTemplateOptions {
  /** The texts of `bos_token` and the like. */
  readonly namedTexts: Readonly<Record<string, string>>;
  /** Gives the template today's date, as a program that chats does. No output may depend on it. */
  readonly hasClock?: boolean;
}

const clockAt = (time: Date) => ({ strftime_now: (format: unknown) => strftime(format, time) });

/** @throws FaultError QD-8432 if the text is not a template */
export function openChatTemplate(template: string, options: ChatTemplateOptions): ChatTemplate {
  const verbatim = compile(template);
  // Python's Jinja reads every line break as LF, so a template saved on Windows gives the same text.
  const normalized = template.includes('\r') ? compile(template.replace(/\r\n?/g, '\n')) : verbatim;
  const clock = options.hasClock ? clockAt(localTime()) : {};
  return {
    whyLlamaRefuses: () => bounded(() => whyLlamaRefuses(template), textFaults.badTemplate),
    render(messages, given, dialect = 'full') {
      // No matrix depends on how the basic dialect would render a template that it cannot parse.
      const [Evaluator, { program }]: [typeof Interpreter, typeof verbatim] =
        dialect === 'full' || verbatim.isRewritten
          ? [FullInterpreter, normalized]
          : [BasicInterpreter, verbatim];
      const run = (functions: object): { readonly value: unknown } => {
        const variables = { ...given, ...options.namedTexts, ...functions, messages };
        return new Evaluator(environment(variables)).run(program);
      };
      const { value } = bounded(() => {
        try {
          // A template that tests for strftime_now has a date of its own, and keeps it.
          return run(clock);
        } catch (error) {
          if (!template.includes('strftime_now')) throw error;
          return run(clockAt(FIXED_TIME));
        }
      }, textFaults.refusedMessages);
      if (typeof value !== 'string') throw new FaultError(textFaults.badTemplate);
      if (value.length > RENDERED_CHARACTERS_MAX) {
        const why = `${value.length} characters, but the limit is ${RENDERED_CHARACTERS_MAX}`;
        throw new FaultError(textFaults.renderedTooLong, { why });
      }
      // Half a surrogate pair is not text, but slicing inside the template may leave one.
      return Buffer.from(value).toString();
    },
  };
}

function compile(text: string) {
  return bounded(() => {
    const written: Token[] = tokenize(text, { lstrip_blocks: true, trim_blocks: true });
    const tokens = rewriteSyntax(written);
    const isRewritten = tokens.some((token, at) => token !== written[at]);
    try {
      return { program: parse(tokens), isRewritten };
    } catch (cause) {
      // The parser reads past its last token.
      if (cause instanceof TypeError) throw new Error('it ends inside a block or tag', { cause });
      throw cause;
    }
  }, textFaults.badTemplate);
}

/** The variables and functions that a template may use. */
function environment(variables: object): InstanceType<typeof Environment> {
  const values = {
    true: true,
    True: true,
    false: false,
    False: false,
    none: null,
    None: null,
    range,
    raise_exception: (why: unknown) => {
      throw new Error(String(why));
    },
    add_generation_prompt: false,
    ...variables,
  };
  const made = new Environment();
  for (const [name, value] of Object.entries(values)) made.set(name, value);
  return made;
}

/** Like Python's, for templates that count. */
function range(first: number, end?: number, step = 1): number[] {
  const [from, to] = end === undefined ? [0, first] : [first, end];
  const length = Math.max(0, Math.ceil((to - from) / step));
  if (!(length <= RANGE_MAX)) throw new Error(`a range of ${length} numbers`);
  return Array.from({ length }, (_, index) => from + index * step);
}

const caller = new Script('work()');
const space: { work: () => unknown } = { work: () => undefined };
const spaceContext = createContext(space);

/** Runs the template, which may neither take too long nor reach this process. */
function bounded<Result>(
  work: () => Result,
  refusal: typeof textFaults.badTemplate | typeof textFaults.refusedMessages,
): Result {
  try {
    // Called from a script of its own, because only scripts can be stopped.
    space.work = work;
    return caller.runInContext(spaceContext, { timeout: RENDER_MS_MAX }) as Result;
  } catch (cause) {
    // An error of that script is not an `Error` of this realm.
    const { code, message }: { code?: unknown; message?: unknown } = Object(cause);
    const said = String(message ?? cause);
    if (code === 'ERR_SCRIPT_EXECUTION_TIMEOUT')
      throw new FaultError(textFaults.templateTooSlow, { why: said }, { cause });
    const why = said
      .slice(0, ERROR_CHARACTERS_MAX)
      .replace(/(?<=^Unexpected character: )\p{Cf}$/u, describeInvisible);
    const hint = cause instanceof MissingBuiltin ? hintOf(textFaults.badTemplate) : undefined;
    throw new FaultError(refusal, { why, ...(hint && { hint }) }, { cause });
  }
}
