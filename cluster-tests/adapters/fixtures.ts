/** The adapters that PEFT and MLX-LM have written for the models of fixtures/published/, and edited copies of them. */

import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';

const fixtures = fileURLToPath(new URL('../../fixtures', import.meta.url));
export const adapters: string = join(fixtures, 'adapters');
export const published: string = join(fixtures, 'published');

export interface Edit {
  /** Replaces keys of adapter_config.json. */
  readonly config?: object;
  readonly tensors?: (tensors: readonly StoredTensor[]) => readonly StoredTensor[];
}

/** The copy names its base model by an absolute path. @returns the folder */
export function copyAdapter(name: string, folder: string, { config, tensors }: Edit = {}): string {
  cpSync(join(adapters, name), folder, { recursive: true });
  const path = join(folder, 'adapter_config.json');
  const values = JSON.parse(readFileSync(path, 'utf8'));
  const key = 'model' in values ? 'model' : 'base_model_name_or_path';
  writeFileSync(path, JSON.stringify({ ...values, [key]: join(fixtures, values[key]), ...config }));
  const weights = join(
    folder,
    readdirSync(folder).find((file) => /^adapter.*\.safetensors$/.test(file)) ?? '',
  );
  if (tensors) writeFileSync(weights, rewriteSafetensors(readFileSync(weights), tensors));
  return folder;
}

export const readJsonFile = (folder: string, file: string) =>
  JSON.parse(readFileSync(join(folder, file), 'utf8'));

/** Writes texts as they are, and other values as JSON. @returns the folder */
export function writeFiles(folder: string, files: Readonly<Record<string, unknown>>): string {
  for (const [file, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(
      join(folder, file),
      typeof content === 'string' ? content : JSON.stringify(content),
    );
  }
  return folder;
}

/** @returns the folder */
export function copyModel(name: string, folder: string): string {
  cpSync(join(published, name), folder, { recursive: true });
  return folder;
}
