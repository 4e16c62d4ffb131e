/**
 * Decides from the names of its files which weights a trainer's folder stands for.
 *
 *   file names ──▶ a model, an adapter, or a refusal that names the subfolders with one
 */

import { defects } from '../../../proto/defects.ts';
import { printable, shellWord } from '../../../proto/encoding/escape.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import { HUB_PREFIX, parseHubSource } from '../../../proto/hub-name.ts';
import { type Remedy, step } from '../../../proto/remedy.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';
import { indexName, isModelFile } from '../checkpoint/shard-index.ts';
import { ADAPTER_FILE } from '../checkpoint/unsupported.ts';
import { loraFaults, notAnAdapter } from './faults.ts';

const PEFT_WEIGHTS = ['adapter_model.safetensors', 'adapter_model.bin'];
const MLX_WEIGHTS = 'adapters.safetensors';
const MLX_STEP = /^\d+_adapters\.safetensors$/;
const SHOWN_MAX = 5;

const hasWeights = (names: readonly string[]): boolean =>
  names.some((name) => isModelFile(name) && !MLX_STEP.test(name));
const hasModel = (names: readonly string[]): boolean =>
  names.includes('config.json') && hasWeights(names);
const hasAdapter = (names: readonly string[]): boolean =>
  names.includes(ADAPTER_FILE) &&
  [...PEFT_WEIGHTS, MLX_WEIGHTS].some((name) => names.includes(name));

export class TrainerFolder {
  /** Absolute; undefined on a hub. */
  readonly path: string | undefined;
  readonly #source: string;
  /** The tensor file that was given in place of its folder. */
  readonly #named: string | undefined;
  readonly #top: string[] = [];
  readonly #subfolders = new Map<string, string[]>();

  /** @param source as a request names it */
  constructor(source: string, entries: readonly { readonly file: string }[]) {
    for (const { file } of entries) {
      const slash = file.lastIndexOf('/');
      const names = slash < 0 ? this.#top : (this.#subfolders.get(file.slice(0, slash)) ?? []);
      names.push(file.slice(slash + 1));
      if (slash >= 0) this.#subfolders.set(file.slice(0, slash), names);
    }
    this.#source = source;
    this.#named = this.#top.find(
      (name) => /\.(?:safetensors|bin)$/.test(name) && source.endsWith(`/${name}`),
    );
    const folder = this.#named === undefined ? source : source.slice(0, source.lastIndexOf('/'));
    this.path = source.startsWith(HUB_PREFIX) ? undefined : folder;
  }

  /** A model beside an adapter may be its base or their merge, so the model counts unless the user names a base. */
  isAdapter(givenBase?: string): boolean {
    if (!hasModel(this.#top)) return this.#top.includes(ADAPTER_FILE);
    return givenBase !== undefined && hasAdapter(this.#top);
  }

  /**
   * @param isPeft whether the adapter's config is PEFT's, which decides if both programs have left a file
   * @throws FaultError QD-2227 if the adapter has no weights
   */
  findAdapterWeights(isPeft: boolean): string {
    const usual = isPeft ? [...PEFT_WEIGHTS, MLX_WEIGHTS] : [MLX_WEIGHTS, ...PEFT_WEIGHTS];
    const file = this.#named ?? usual.find((name) => this.#top.includes(name));
    if (file !== undefined) return file;
    const steps = sortLatestFirst(this.#top.filter((name) => MLX_STEP.test(name)));
    throw new FaultError(
      loraFaults.unsupported,
      this.#redirect(`${usual[0]} is missing, but there are weights in`, [
        ...steps,
        ...this.#findBelow(hasAdapter),
      ]) ?? {
        why: `${usual[0]} is missing`,
        remedies: [step(`pass the folder that has ${ADAPTER_FILE} and ${usual[0]}`)],
      },
    );
  }

  /** For a folder that is not an adapter. @throws FaultError if what the user means is in a subfolder */
  checkModel(givenBase: string | undefined): void {
    if (!hasWeights(this.#top) && !this.#top.includes(indexName(this.#top))) {
      const saves = this.#findBelow((names) => hasModel(names) || hasAdapter(names));
      const detail = this.#redirect('its weights are in', saves);
      if (detail !== undefined) throw new FaultError(checkpointFaults.noTensorFiles, detail);
    }
    if (givenBase === undefined) return;
    const detail = this.#redirect('it has one in', this.#findBelow(hasAdapter));
    if (detail !== undefined) throw notAnAdapter(detail);
  }

  /** For a folder that is read as a model. Trainers leave their earlier saves in subfolders, so those get only a note. */
  noteUnappliedAdapter(): Notice[] {
    const advice = this.adviseAdapter();
    if (advice === undefined) return [];
    if (!hasAdapter(this.#top))
      return [
        `an adapter in a subfolder is not applied. Unless the model was saved with it merged, ${advice}`,
      ];
    const hint = `to apply it, ${advice}. If the model was saved with it merged, move ${ADAPTER_FILE} away`;
    return [defect(defects.unappliedAdapter, { hint })];
  }

  /** How to get the adapter of a folder that is read as a model; undefined if it has none. */
  adviseAdapter(): string | undefined {
    const base = `--base ${this.path === undefined ? 'ORG/NAME' : shellWord(this.path)}`;
    if (hasAdapter(this.#top)) return `repeat the command with ${base}`;
    const [latest] = this.#findBelow(hasAdapter);
    return latest === undefined ? undefined : `${this.#adviseSource(latest)} ${base}`;
  }

  #findBelow(isWanted: (names: readonly string[]) => boolean): string[] {
    return sortLatestFirst(
      [...this.#subfolders].flatMap(([path, names]) => (isWanted(names) ? path : [])),
    );
  }

  #redirect(lead: string, paths: readonly string[]): FaultDetail | undefined {
    const [latest] = paths;
    if (latest === undefined) return undefined;
    const more = paths.length > SHOWN_MAX ? ` and ${paths.length - SHOWN_MAX} more` : '';
    const why = `${lead} ${printable(paths.slice(0, SHOWN_MAX).join(', '))}${more}`;
    const save: Remedy = {
      kind: 'source',
      source: this.#nameSource(latest),
      label: 'its latest save',
    };
    return { why, hint: this.#adviseSource(latest), remedies: [save] };
  }

  #adviseSource(inner: string): string {
    return `repeat the command with this source: ${shellWord(this.#nameSource(inner))}`;
  }

  #nameSource(inner: string): string {
    const { repository, folder, revision } = parseHubSource(this.#source) ?? {};
    const parent = this.path ?? (folder === undefined ? repository : `${repository}/${folder}`);
    return `${parent}/${inner}${revision === undefined ? '' : `@${revision}`}`;
  }
}

/** By the step in their names. A folder without one, such as `final`, is saved after training. */
function sortLatestFirst(paths: readonly string[]): string[] {
  const pad = (path: string): string => path.replace(/\d+/g, (digits) => digits.padStart(12, '0'));
  // The tilde puts a folder before its own subfolders.
  return paths
    .map((path) => ({ path, key: `${/\d/.test(path) ? 0 : 1}${pad(path)}~` }))
    .sort((a, b) => (a.key < b.key ? 1 : -1))
    .map(({ path }) => path);
}
