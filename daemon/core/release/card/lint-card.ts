/**
 * Finds what a hub would reject or misread in the front matter of a model card.
 *
 *   parsed head ──▶ lintCard ──▶ CardFinding[]
 *
 * The keys are those that the Hugging Face Hub reads: it rejects front matter that is not a mapping, and values
 * of the wrong type; missing keys make a model hard to find.
 */

import { printable, shellWord } from '../../../../proto/encoding/escape.ts';
import type { CardFinding } from '../../../../proto/events/publish-plan.ts';
import type { PureLock } from '../../../../proto/formats/lockfile.ts';

const REPOSITORY = /^[A-Za-z0-9][\w.-]*\/[A-Za-z0-9][\w.-]*$/;
const LANGUAGE = /^[a-z]{2,3}(-[A-Za-z]{2,8})*$|^(code|multilingual)$/;
// As the hub writes licences: apache-2.0, gemma, llama3.1, other.
const LICENSE = /^[a-z0-9][a-z0-9.+-]*$/;
const TAG = /^[a-z]+(-[a-z0-9]+)*$/;
const RELATIONS = new Set(['quantized', 'finetune', 'adapter', 'merge']);

type Check = (value: unknown) => string | undefined;

const oneOf =
  (isRight: (text: string) => boolean, wanted: string): Check =>
  (value) =>
    typeof value === 'string' && isRight(value) ? undefined : `must be ${wanted}`;

const oneOrMore =
  (isRight: (text: string) => boolean, wanted: string): Check =>
  (value) => {
    const all: unknown[] = Array.isArray(value) ? value : [value];
    const isValid = all.every((each) => typeof each === 'string' && isRight(each));
    return all.length > 0 && isValid ? undefined : `must be ${wanted}, or a list of those`;
  };

const checks: Readonly<Record<string, Check>> = {
  license: oneOf((text) => LICENSE.test(text), 'the name of a licence as the hub writes it'),
  license_name: oneOf((text) => text !== '', 'a string'),
  license_link: oneOf((text) => text !== '', 'a link, or a file of the repository'),
  base_model: oneOrMore((text) => REPOSITORY.test(text), 'org/name'),
  base_model_relation: oneOf((text) => RELATIONS.has(text), [...RELATIONS].join(', ')),
  language: oneOrMore((text) => LANGUAGE.test(text), 'a code such as en'),
  pipeline_tag: oneOf((text) => TAG.test(text), 'a task such as text-generation'),
  library_name: oneOf((text) => text !== '', 'a string'),
  tags: oneOrMore((text) => text !== '', 'a string'),
  quantized_by: oneOf((text) => text !== '', 'a string'),
};

// Without these, a model is hard to find, or cannot be used by people who must check its terms.
const EXPECTED = ['license', 'base_model', 'pipeline_tag', 'tags'];
const MISSING = 'is missing';

/** What is wrong with the value of a key; also undefined for keys that the hub does not read. */
export function wrongValue(key: string, value: unknown): string | undefined {
  return Object.hasOwn(checks, key) ? checks[key]?.(value) : undefined;
}

// YAML allows these only as escapes, but our parser accepts them.
const CONTROL = /(?![\t\n\r\u0085])\p{Cc}/u;

/**
 * @param head the YAML between the `---` lines, parsed; undefined if there is none
 * @param text the same as it is written
 */
export function lintCard(head: unknown, text: string = ''): CardFinding[] {
  if (head === undefined || head === null) {
    return [fault(undefined, 'it has no front matter: YAML between two lines of ---')];
  }
  if (typeof head !== 'object' || Array.isArray(head)) {
    return [fault(undefined, 'its front matter is not a YAML mapping')];
  }
  const values = new Map<string, unknown>(Object.entries(head));
  const [control] = CONTROL.exec(text) ?? [];
  const raw = `the character ${printable(control ?? '')} must be written as an escape, in double quotes`;
  const wrong = [...values].flatMap(([key, value]) => {
    const text = wrongValue(key, value);
    return text === undefined ? [] : [fault(key, text)];
  });
  const missing = EXPECTED.filter((key) => !values.has(key)).map((key): CardFinding => {
    return { severity: 'warning', key, text: MISSING };
  });
  const license = values.get('license');
  const isNamed = values.has('license_name') || values.has('license_link');
  if (license === 'other' && !isNamed) {
    const text = 'other is uninformative without license_name and license_link';
    missing.push({ severity: 'warning', key: 'license', text });
  }
  return [...(control === undefined ? [] : [fault(undefined, raw)]), ...wrong, ...missing];
}

function fault(key: string | undefined, text: string): CardFinding {
  return { severity: 'fault', text, key };
}

/** For each key that a warning may name: a line of front matter, and the same for `--metadata`. */
const examples: Readonly<Record<string, readonly [line: string, metadata?: object]>> = {
  license: ['license: LICENCE', { 'general.license': 'LICENCE' }],
  license_name: ['license_name: NAME', { 'general.license.name': 'NAME' }],
  base_model: ['base_model: ORG/NAME', { 'general.base_models': ['ORG/NAME'] }],
  pipeline_tag: ['pipeline_tag: text-generation'],
  tags: ['tags: [gguf]'],
};

/** A warning with the option that fixes it. */
export function withHint(finding: CardFinding, lock: PureLock | undefined): CardFinding {
  const { severity, key = '', text } = finding;
  if (severity === 'fault') return finding;
  const [line, metadata] = examples[text === MISSING ? key : 'license_name'] ?? [];
  const edit = `write "${line}" into the front matter of README.md`;
  if (lock === undefined) return { ...finding, hint: edit };
  // A GGUF as source takes no --metadata.
  const option =
    metadata === undefined || lock.source.files.some(({ file }) => file.endsWith('.gguf'))
      ? `--card FILE, with "${line}" in its front matter`
      : `--metadata ${shellWord(JSON.stringify({ ...lock.options.metadata, ...metadata }))}`;
  const other = lock.card === undefined ? '' : `${edit}, or `;
  return { ...finding, hint: `${other}repeat quantd release with ${option}` };
}
