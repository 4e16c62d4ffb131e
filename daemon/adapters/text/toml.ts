/**
 * Parses the TOML of a recipe into plain values.
 *
 *   bytes ──▶ parseToml ──▶ text, plain values  (read next: core/recipe/read-recipe.ts)
 */

import { parse, TomlError } from 'smol-toml';
import { decodeText, encodingHint } from '../../../proto/encoding/decode-text.ts';
import { describeInvisible, findInvisible } from '../../../proto/encoding/invisible.ts';
import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';

// A recipe has four levels; the brackets of a hostile one must not fill the stack.
const DEPTH_MAX = 16;

// Strings and comments may contain any character.
const QUOTED = /"(?:[^"\\]|\\.)*"?|'[^']*'?|#.*/g;
const blank = (text: string): string => ' '.repeat(text.length);

interface ParsedToml {
  readonly text: string;
  readonly document: unknown;
}

/**
 * @param bytes of a file within the size limit
 * @param file its name, for faults
 * @throws FaultError notUtf8, notToml with the line
 */
export function parseToml(bytes: Uint8Array, file: string): ParsedToml {
  const text = decodeText(bytes);
  if (text === undefined)
    throw new FaultError(tomlFaults.notUtf8, { file, hint: encodingHint(file) });
  try {
    // Keys like __proto__ belong to no recipe, and are refused rather than dropped.
    const document = parse(text, { maxDepth: DEPTH_MAX, unsafeKeyBehaviour: 'throw' });
    return { text, document };
  } catch (cause) {
    if (!(cause instanceof TomlError)) throw cause;
    // The rest of the message shows the lines around the error.
    const [message = ''] = cause.message.replace(/^Invalid TOML document: /, '').split('\n');
    const invisible = findInvisible(text.split('\n')[cause.line - 1]?.replace(QUOTED, blank) ?? '');
    if (invisible !== undefined) {
      const why = `column ${invisible.index + 1} has ${describeInvisible(invisible[0])}`;
      const hint = 'delete that character, or type an ordinary space in its place';
      throw new FaultError(tomlFaults.notToml, { file, line: cause.line, why, hint }, { cause });
    }
    const why = `column ${cause.column}: ${message}`;
    throw new FaultError(tomlFaults.notToml, { file, line: cause.line, why }, { cause });
  }
}

// Faults of a recipe's text: QD-5401, QD-5402.

const tomlFaults = {
  notUtf8: {
    code: 'QD-5401',
    exit: exitCodes.usage,
    what: 'a recipe is not UTF-8 or UTF-16 text',
    remedies: [step('save it as UTF-8')],
  },
  notToml: {
    code: 'QD-5402',
    exit: exitCodes.usage,
    what: 'a recipe cannot be read as TOML',
    remedies: [step('correct this line; quantd recipe show Q4_K_M prints a valid recipe')],
  },
} as const satisfies Record<string, FaultKind>;
