/**
 * Renders the signed section of a release's README.md. card-text.ts puts it inside the publisher's text.
 *
 *   lock, model, what the source's card says, coverage ──▶ sectionOf ──▶ Markdown
 *
 * It does not mention machines, times or paths: it is the same in every cluster. Read next: reproduce-page.ts,
 * the page that does.
 */

import { findDefect } from '../../../../proto/defects.ts';
import { codeBlock, codeText, markdownText } from '../../../../proto/encoding/escape.ts';
import type { LayerCoverage } from '../../../../proto/events/events.ts';
import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import { earlierLockPath } from '../../../../proto/formats/lockfile.ts';
import { recommended } from '../../advice/best-file.ts';
import { contextOf, FITS_CONTEXT, memoryOptions, type Sized } from '../../advice/memory.ts';
import type { ModelUse } from '../../advice/model-use.ts';
import type { SentenceSettings } from '../../checkpoint/sentence-settings.ts';
import type { Model } from '../../models/family.ts';
import { isOfEncoders } from '../../models/tensor-table.ts';
import { parseFtype } from '../../recipe/ftypes.ts';
import { isScoredAsBest } from '../lock.ts';
import { reproduceLine, variablesOf } from '../shell.ts';
import { changesSection } from './card-changes.ts';
import { choiceSection, qualitySection, unmeasuredSection } from './card-choice.ts';
import { companionSections } from './card-companions.ts';
import { promptsSection } from './card-prompts.ts';
import { type CardRow, isEstimated, rowsOf } from './card-rows.ts';
import { chatSection, runSection } from './card-run.ts';
import { samplingSection } from './card-sampling.ts';
import { wrongValue } from './lint-card.ts';
import type { SourceCard } from './source-card.ts';

export interface CardFacts {
  /** Without the list of other files, which contains the card's chart. */
  readonly lock: Omit<PureLock, 'files'>;
  readonly source: SourceCard;
  /** The web page of quantd's own repository, if package.json names one. */
  readonly programUrl?: string | undefined;
  /** The name of the licence's file in the release, where there is one. */
  readonly licenseFile: string | undefined;
  readonly model: Sized & Pick<Model, 'leftOut'>;
  readonly use: ModelUse;
  /** A conversation as the model's template writes it. */
  readonly chatFormat: string | undefined;
  readonly sentenceSettings?: SentenceSettings | undefined;
  /** Where llama.cpp is known to differ from the original. */
  readonly differences?: readonly string[];
  /** The section that this one replaces, if the source is not there to give the two facts above. */
  readonly earlierSection?: string | undefined;
  /** Undefined if nothing was measured, or the model has no experts. */
  readonly coverage:
    | { readonly floor: number; readonly layers: readonly Omit<LayerCoverage, 'below'>[] }
    | undefined;
  /** Of the calibration text, if the user wanted it. */
  readonly perplexity: { readonly value: number; readonly error: number } | undefined;
}

const PROMPTS = /^## Prompts\n.*?(?=\n\n## )/gms;
const LIMITS = /^## Limits\n(?:\n- .*)+/gm;

export function sectionOf(facts: CardFacts): string {
  const { lock, model, source } = facts;
  const rows = rowsOf(lock);
  const author = source.author === undefined ? '' : `, by ${markdownText(source.author)},`;
  const options = memoryOptions(model, contextOf(model, FITS_CONTEXT));
  const isGenerative = facts.use === 'chat' || facts.use === 'completion';
  const kept = (pattern: RegExp) => facts.earlierSection?.match(pattern)?.at(-1);
  const sections = [
    `${origin(lock)}${author || (lock.base ? ',' : '')} as GGUF files that ${rebuildersText(lock)} can rebuild to the byte.`,
    lock.base === undefined ? '' : 'Below, "the original" is the merged model, not its base.',
    lock.model.reference === undefined
      ? ''
      : `The source was a ${lock.model.reference} GGUF. Below, "the original" is that file, not the unquantized weights.`,
    defectsSection(lock),
    changesSection(lock),
    choiceSection(rows, model, lock.options.gpu),
    runSection(rows, facts.use, model, lock.options.gpu),
    ...companionSections(lock, recommended(rows, model), rows, options),
    isGenerative ? samplingSection(model.general, lock.options.overrideKv) : '',
    chatSection(facts.chatFormat),
    facts.use === 'embedding' ? (kept(PROMPTS) ?? promptsSection(facts.sentenceSettings)) : '',
    qualitySection(rows, isScoredAsBest(lock)),
    unmeasuredSection(rows),
    madeSection(facts, rows),
    coverageSection(facts),
    verifySection(lock),
    reproduceSection(facts),
    kept(LIMITS) ?? limitsSection(facts),
    licenseSection(facts),
  ];
  return sections.filter((section) => section !== '').join('\n\n');
}

/** It comes first, since a downloader must see it before choosing a file. */
function defectsSection({ options: { allow = [] } }: CardFacts['lock']): string {
  const lines = allow
    .flatMap((code) => findDefect(code) ?? [])
    .map(({ code, what }) => `- ${code}: ${markdownText(what)}.`);
  if (lines.length === 0) return '';
  return ['## Known defects', '', 'The publisher has accepted these defects:', '', ...lines].join(
    '\n',
  );
}

/** A source that is not on a hub is not part of the release either. */
function rebuildersText({ source, base }: CardFacts['lock']): string {
  const local = [
    source.repository === undefined && (base === undefined ? 'the source model' : 'the adapter'),
    base !== undefined && base.repository === undefined && 'the base model',
  ].filter(Boolean);
  return local.length === 0 ? 'anyone' : `anyone who has ${local.join(' and ')}`;
}

function origin({ model, source, base }: CardFacts['lock']): string {
  const own = repositoryLink(source) ?? markdownText(model.name);
  if (base === undefined) return own;
  return `${own}, a LoRA adapter merged into ${repositoryLink(base) ?? 'its base model'}`;
}

function repositoryLink({ repository, commit }: CardFacts['lock']['source']): string | undefined {
  if (repository === undefined) return undefined;
  const name = markdownText(repository);
  // An untrusted lockfile may have any text there.
  const isName = wrongValue('base_model', repository) === undefined;
  const link = isName ? `[${name}](https://huggingface.co/${repository})` : name;
  return commit === undefined ? link : `${link} at commit ${codeText(commit.slice(0, 12))}`;
}

/** Who chose the types and the blocks of which files. */
function methodLines(
  { options, contracts, moments }: CardFacts['lock'],
  rows: readonly CardRow[],
): string[] {
  const outputs = options.recipe?.plain.output ?? [];
  const stated = outputs.map(({ name, ftype }) => name ?? ftype);
  const plain = rows
    .filter(({ name, ftype }) => name === ftype && !stated.includes(name))
    .filter(({ ftype }) => parseFtype(ftype).experts === undefined)
    .map(({ name }) => markdownText(name));
  const isRefined = rows.some((row) => row.isRefined);
  const hasOnlyMeans = moments === undefined && rows.some(isEstimated);
  const scaled = rows.filter(({ isScaled }) => isScaled).map(({ name }) => markdownText(name));
  return [
    plain.length > 0 &&
      `- ${plain.join(', ')}: the same tensors as ${contracts.rules} makes with the same options.`,
    outputs.some(({ searched, name = '' }) => searched && !isEstimated({ name })) &&
      '- In mixes, a search on calibration text chose the type of each tensor; [recipe.toml](recipe.toml) lists them.',
    rows.some(isEstimated) &&
      '- In `_EST` files, a fixed table and the importance matrix chose the type of each tensor; [recipe.toml](recipe.toml) lists them.',
    isRefined &&
      hasOnlyMeans &&
      "- In refined files, quantd re-optimized the codes and scales of llama.cpp's blocks with the means of the inputs, which the importance matrix has.",
    isRefined &&
      !hasOnlyMeans &&
      "- In refined files, quantd re-optimized the codes and scales of llama.cpp's blocks, so that the output of each matrix changes least.",
    scaled.length > 0 &&
      `- ${scaled.join(', ')}: channels are scaled, which changes nothing that the model computes but lowers the rounding error. LoRA adapters of the original do not fit these files; control vectors and mmproj files do.`,
  ].filter((line) => line !== false);
}

/** What the release has taken from other releases, or from its own past. */
function historyLines({
  options: { layoutsFrom, measuredKeys },
  earlier = [],
}: CardFacts['lock']): string[] {
  const lines = earlier.map(({ quantd, outputs }) => {
    const file = earlierLockPath(quantd);
    return `- quantd ${markdownText(quantd)} made the tensors of ${outputs.length} of these files, and signed them in [${file}](${file}).`;
  });
  if (layoutsFrom !== undefined)
    lines.push(
      `- The sizes and the type of each tensor are taken from ${markdownText(layoutsFrom)}. Any search for them has measured that model, not this one.`,
    );
  if (measuredKeys !== undefined)
    lines.push(
      `- The headers have changed since the calibration and the scores, in ${Object.keys(measuredKeys).map(codeText).join(', ')}. The tensors are the same, and the lockfile has the earlier values.`,
    );
  return lines;
}

function madeSection({ lock, perplexity }: CardFacts, rows: readonly CardRow[]): string {
  const { calibration, imatrix, model } = lock;
  const lines = [
    `- Made with quantd ${lock.quantd}: ${model.tensors} tensors, ${model.elements} weights.`,
    ...methodLines(lock, rows),
    ...historyLines(lock),
  ];
  if (calibration !== undefined) {
    const hidden = calibration.privateTexts?.length ?? 0;
    const texts =
      hidden === 0
        ? calibration.texts.map(({ file }) => codeText(file)).join(', ')
        : hidden === 1
          ? 'a private text'
          : `${hidden} private texts`;
    lines.push(
      `- Importance matrix ${codeText(imatrix?.file ?? '')}: calibrated on ${texts}, ${calibration.chunks} chunks of ` +
        `${calibration.chunkTokens} tokens${calibration.options.chat ? ', framed with the chat template of the model' : ''}.`,
    );
  } else if (imatrix !== undefined) {
    lines.push(`- Importance matrix: ${codeText(imatrix.file)}, given.`);
  }
  if (perplexity !== undefined) {
    lines.push(
      `- Perplexity of the source on the calibration: ${perplexity.value.toFixed(4)} ± ${perplexity.error.toFixed(4)}.`,
    );
  }
  return ['## How it was made', '', ...lines].join('\n');
}

function coverageSection({ coverage }: CardFacts): string {
  if (coverage === undefined || coverage.layers.length === 0) return '';
  const { floor, layers } = coverage;
  const rows = layers.map(
    ({ layer, experts, least, median, belowFloor }) =>
      `| ${layer} | ${experts} | ${least} | ${median} | ${belowFloor} |`,
  );
  return [
    '## Coverage of the experts',
    '',
    'Calibration tokens that reached each expert. Rarely used experts are calibrated less accurately.',
    '',
    `| layer | experts | least | median | below ${floor} |`,
    '|---|---|---|---|---|',
    ...rows,
  ].join('\n');
}

function verifySection(lock: CardFacts['lock']): string {
  return [
    '## Verify',
    '',
    'The first line checks the files that you have downloaded, with [SHA256SUMS](SHA256SUMS) beside them. ' +
      'The second needs the whole release, and also checks each tensor, the tables of this card and the signature.',
    '',
    codeBlock('sh', ['sha256sum -c --ignore-missing SHA256SUMS', 'quantd verify .']),
    ...(lock.rebuilt === undefined ? [] : ['', rebuiltText(lock.rebuilt, lock)]),
  ].join('\n');
}

/** Not "people": nobody knows who holds a key. */
function rebuiltText(keys: number, lock: CardFacts['lock']): string {
  const who = keys === 1 ? 'One other key has' : `${keys} other keys have`;
  const counts = rowsOf(lock).map(({ name, files }) => {
    const parts = lock.outputs.filter(({ file }) => files.includes(file));
    return { name, count: Math.min(...parts.map(({ rebuilt = 0 }) => rebuilt)) };
  });
  const each = counts.map(({ name, count }) => `${markdownText(name)} by ${count || 'none'}`);
  const which = counts.every(({ count }) => count === keys) ? '' : `: ${each.join(', ')}`;
  return `${who} signed that the same files came out when they were made again${which} ([rebuilt.ndjson](rebuilt.ndjson)). One person can have many keys.`;
}

function reproduceSection({ lock, programUrl }: CardFacts): string {
  // Without an address, a stranger could not follow these instructions.
  const install =
    programUrl === undefined
      ? ''
      : ` It is open source (Apache-2.0) and needs Node 26. Install it from a clone of [its repository](${programUrl}): ` +
        `${codeText('npm run package -- --here && npm install -g ./quantd-*.tgz')}.`;
  const facts = [
    'Every byte of these files follows from what `quantd.lock.json` names',
    ...variablesOf(lock),
  ];
  return [
    '## Reproduce',
    '',
    `${facts.join('; ')}:`,
    '',
    codeBlock('sh', [reproduceLine(lock)]),
    '',
    'It exits with 0 only if every byte is the same. [REPRODUCE.md](REPRODUCE.md) has the individual steps.',
    '',
    `That takes quantd ${lock.quantd} or later, which you do not need to run the files or to check their SHA-256.${install}`,
  ].join('\n');
}

function limitsSection({ lock, model, coverage, differences = [] }: CardFacts): string {
  const few = coverage?.layers.reduce((sum, { belowFloor }) => sum + belowFloor, 0) ?? 0;
  const hasEncoders = model.leftOut.some(isOfEncoders);
  const isTextOnly = hasEncoders && !lock.options.mmproj?.length;
  const isScored = lock.outputs.some(({ score }) => score !== undefined);
  const lines = [
    ...differences.map((text) => `- ${markdownText(text)}.`),
    ...(isTextOnly ? ['- Text only: the vision and audio encoders are not in these files.'] : []),
    ...(isScored ? [] : ['- These files were not scored: the verdicts are those of their types.']),
    ...(lock.imatrix === undefined ? ['- Made without an importance matrix.'] : []),
    ...(few > 0
      ? [`- ${few} experts had fewer than ${coverage?.floor} tokens in the calibration.`]
      : []),
  ];
  return lines.length === 0 ? '' : ['## Limits', '', ...lines].join('\n');
}

function licenseSection({ source, licenseFile }: CardFacts): string {
  const name = source.licenseName ?? source.license;
  const text = name === undefined ? 'That of the original model' : markdownText(name);
  const file =
    licenseFile === undefined
      ? '.'
      : `; the original model's licence file is [${licenseFile}](${licenseFile}).`;
  return ['## Licence', '', `${text}${file}`].join('\n');
}
