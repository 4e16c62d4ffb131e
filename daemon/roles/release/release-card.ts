/**
 * Writes README.md, preserving what the publisher has written there.
 *
 *   lock, model, --card, the README.md that is there ──▶ putCard ──▶ README.md, chart, digest of the section
 */

import { markdownText } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { CardFinding } from '../../../proto/events/publish-plan.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { step } from '../../../proto/remedy.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { useOf } from '../../core/advice/model-use.ts';
import { templateOf } from '../../core/calibration/vocabulary.ts';
import { parseJsonFile } from '../../core/checkpoint/config.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import type { Model } from '../../core/models/family.ts';
import { withoutProvenance } from '../../core/models/from-gguf/provenance.ts';
import { type CardFacts, sectionOf } from '../../core/release/card/card.ts';
import { PICTURE_FILE, pictureOf } from '../../core/release/card/card-chart.ts';
import { rowsOf } from '../../core/release/card/card-rows.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  type CardParts,
  decodeCard,
  joinCard,
  sectionDigest,
  splitCard,
} from '../../core/release/card/card-text.ts';
import { headOf, mergeHeads } from '../../core/release/card/front-matter.ts';
import { lintCard } from '../../core/release/card/lint-card.ts';
import {
  baseOf,
  type SourceCard,
  sourceCardOf,
  statedHead,
} from '../../core/release/card/source-card.ts';
import { withCredits } from '../../core/release/guests.ts';
import { makeFaults } from '../../core/release/make-faults.ts';
import type { FolderFiles, Source } from '../../ports/index.ts';
import { type DescribedSource, repositoryOf } from '../inputs/describe-source.ts';
import { readSmall } from '../inputs/read-file.ts';
import { readGivenFile } from '../inputs/read-given-file.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { type DigestedFolder, encoded } from './digested-folder.ts';
import { saveCopy } from './guarded-folder.ts';
import { publishFaults } from './publish-faults.ts';
import { asFinding } from './release-documents.ts';

type CardPorts = Pick<RunPorts, 'openFile' | 'parseYaml' | 'openTemplate' | 'sha256'> & {
  readonly openFolder: (directory: string) => FolderFiles;
};

// The front matter as quantd last wrote it, to tell the publisher's edits from ours.
const MADE_HEAD_FILE = '.quantd/card-head.yaml';

/** Reads `--card`, before the run. @throws FaultError if it is not text, or a hub would reject its front matter */
export async function readOwnCard(
  { card }: Pick<ReleaseRequest, 'card'>,
  ports: CardPorts,
): Promise<CardParts | undefined> {
  if (card === undefined) return undefined;
  const faults = { fileMissing: makeFaults.cardMissing, fileTooLarge: makeFaults.cardTooLarge };
  const bytes = await readGivenFile({ ...card, bytesMax: CARD_BYTES_MAX, faults }, ports.openFile);
  const parts = splitCard(decodeCard(card.given, bytes));
  // Its keys must be able to follow ours.
  refuseFaulty(card.given, await lintHead(mergeHeads('library_name: gguf', '', parts.head), ports));
  return parts;
}

export async function lintHead(
  head: string,
  { parseYaml }: Pick<CardPorts, 'parseYaml'>,
): Promise<CardFinding[]> {
  try {
    return lintCard(head === '' ? undefined : await parseYaml(head), head);
  } catch (error) {
    return [
      {
        severity: 'fault',
        text: `its front matter is not valid YAML: ${reasonOf(error).split('\n')[0]}`,
      },
    ];
  }
}

/** @throws FaultError badCard */
export function refuseFaulty(file: string, findings: readonly CardFinding[]): void {
  const faults = findings.filter(({ severity }) => severity === 'fault');
  if (faults.length === 0) return;
  const why = faults.map(({ key, text }) => (key === undefined ? text : `${key} ${text}`));
  const hint = `fix the YAML front matter of ${file}`;
  throw new FaultError(publishFaults.badCard, {
    file,
    why: why.join('; '),
    remedies: [step(hint)],
  });
}

/** What the source and `--metadata` say of the model. */
export async function readSourceCard(
  source: Source,
  { card, model, name, checkpoint }: DescribedSource,
  { metadata = {}, by }: ReleaseRequest,
  { base }: Pick<PureLock, 'base'>,
  signal: AbortSignal,
): Promise<SourceCard> {
  const isGguf = checkpoint === undefined;
  const keys = isGguf ? inheritedKeys(model) : metadata;
  // An adapter may name a 4-bit copy or a path in place of the model that it was merged into.
  const merged = base?.repository && { base_model: base.repository };
  const head = { ...statedHead(card, keys), ...merged, ...(by && { quantized_by: by }) };
  const own = source.merged?.adapter ?? source;
  const repository = repositoryOf(own);
  const hasAdapter = !isGguf && repository === undefined;
  const bytes = hasAdapter && (await readSmall(own, ADAPTER_FILE, CARD_BYTES_MAX, signal));
  const adapter = bytes ? parseJsonFile(ADAPTER_FILE, bytes) : undefined;
  return { ...sourceCardOf(head), base: baseOf({ name, keys, repository, head, adapter }) };
}

/** What a GGUF says of its model. */
export function inheritedKeys({ general }: Model): Record<string, unknown> {
  // Publishers also put their name among the tags.
  const inherited = withoutProvenance(general).filter(({ key }) => key !== 'general.tags');
  return Object.fromEntries(inherited.map(({ key, value }) => [key, value.value]));
}

interface CardPlace {
  readonly folder: DigestedFolder;
  readonly outDir: string;
  /** The release that was there before. */
  readonly existing: PureLock | undefined;
  readonly own: CardParts | undefined;
  readonly guests: readonly Comparison[];
  readonly report: Report;
}

/** @returns the digest of the signed section */
export async function putCard(
  facts: Omit<CardFacts, 'use' | 'chatFormat'> & { readonly model: Model },
  where: CardPlace,
  ports: CardPorts,
): Promise<string> {
  const { lock, model, source } = facts;
  const { folder, existing = lock } = where;
  const use = useOf(model);
  const chatFormat = use === 'chat' ? await chatFormatOf(model, ports) : undefined;
  const section = sectionOf({ ...facts, use, chatFormat });
  const headBy = (quantizedBy: string | undefined): string =>
    headOf({
      ...facts,
      source: { ...source, quantizedBy },
      use,
      hasMatrix: lock.imatrix !== undefined,
    });
  const now = headBy(source.quantizedBy);
  const before = existing.options.by === lock.options.by ? now : headBy(existing.options.by);
  const heads = facts.earlierSection === undefined ? { before, now } : undefined;
  await writeCard({ lock, section, heads }, where, ports);
  const picture = pictureOf(rowsOf(lock));
  if (picture !== undefined) await folder.put(PICTURE_FILE, picture);
  else await folder.raw.remove(PICTURE_FILE);
  return sectionDigest(section, ports.sha256);
}

interface OwnParts {
  readonly lock: Pick<PureLock, 'model'>;
  readonly section: string;
  /** quantd's front matter. `before` is a guess, for a folder that has no record of it. */
  readonly heads?: { readonly before: string; readonly now: string } | undefined;
}

/** Puts quantd's parts into the publisher's text. */
export async function writeCard(
  { lock, section, heads }: OwnParts,
  where: CardPlace,
  ports: CardPorts,
): Promise<void> {
  const { folder, own } = where;
  const edited = await editedCard(where, ports);
  const stored = await folder.raw.read(MADE_HEAD_FILE);
  const { head = '' } = edited ?? {};
  const before = stored && new TextDecoder().decode(stored);
  const kept = heads ? mergeHeads(head, before ?? heads.before, heads.now) : head;
  const title = `# ${markdownText(lock.model.name)}-GGUF`;
  const titled = own && (/^#\s/m.test(own.above) ? own.above : `${title}\n\n${own.above}`);
  const card = joinCard({
    head: mergeHeads(kept, '', own?.head ?? ''),
    above: titled ?? edited?.above ?? title,
    section,
    below: withCredits(own?.below || (edited?.below ?? ''), where.guests),
  });
  await folder.raw.write(CARD_FILE, encoded(card));
  if (heads) await folder.raw.write(MADE_HEAD_FILE, encoded(heads.now));
}

/** The card in the folder. If any of its text will be lost, a copy is saved next to the folder. */
async function editedCard(
  { folder, outDir, existing, own, report }: CardPlace,
  ports: CardPorts,
): Promise<CardParts | undefined> {
  const { sha256 } = ports;
  const bytes = await folder.raw.read(CARD_FILE);
  if (bytes === undefined) return undefined;
  const digest = sha256(bytes).toHex();
  // Versions before 0.3.0 signed the whole card, and nobody has touched this one.
  if (existing?.files.some((file) => file.sha256 === digest)) return undefined;
  const parts = await asFinding([], () => splitCard(decodeCard(CARD_FILE, bytes)));
  const { section, above = '' } = parts ?? {};
  const isIntact = section !== undefined && sectionDigest(section, sha256) === existing?.card;
  const isReplaced = own !== undefined && !own.above.includes(above.replace(/^# .*\n*/, ''));
  if (!isIntact || isReplaced) {
    const copy = await saveCopy(outDir, CARD_FILE, bytes, ports);
    const text = `replaced text in ${CARD_FILE}: the old card is in ${copy}`;
    report({ type: 'notice', text });
  }
  // Without markers, the publisher's text cannot be told from old tables.
  return section === undefined ? undefined : parts;
}

// Some templates add pages of instructions of their own.
const FORMAT_CHARACTERS_MAX = 4000;

async function chatFormatOf(
  model: Model,
  { openTemplate }: CardPorts,
): Promise<string | undefined> {
  const system = { role: 'system', content: '{system prompt}' };
  const turns = [
    { role: 'user', content: '{question}' },
    { role: 'assistant', content: '{answer}' },
  ];
  // Some refuse a system prompt.
  for (const messages of [[system, ...turns], turns]) {
    const text = await asFinding([], () => {
      const { chatTemplate = '', namedTexts } = templateOf(model);
      return openTemplate(chatTemplate, { namedTexts }).render(messages);
    });
    if (text && text.length <= FORMAT_CHARACTERS_MAX) return text;
  }
  return undefined;
}
