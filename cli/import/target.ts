/** A program that runs models, as `quantd import` sees it. */

import type { EventOf } from '../../proto/events/events.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';

export interface ImportSource {
  readonly model: GgufModelReport;
  /** One that the user has named must be imported; another may be left out, with a note. */
  readonly mmproj?: { readonly path: string; readonly isRequired: boolean };
}

/** What a run will write, as far as its plan says. */
export interface PlannedModels {
  readonly architecture: string;
  readonly hasMtp: boolean;
  /** The first part of each model. */
  readonly paths: readonly string[];
}

/** The `imported` event of `--json`. */
export interface Imported {
  readonly program: 'ollama' | 'lm-studio';
  /** The model's name in that program. */
  readonly name: string;
  readonly file: string;
  readonly mmproj?: string;
  /** False if the same model was there already. */
  readonly changed: boolean;
  /** Ollama's version, and how it formats chats. */
  readonly version?: string;
  readonly chatFormat?: 'jinja' | 'renderer' | 'template' | 'none';
  /** LM Studio's copy. */
  readonly folder?: string;
}

export interface ImportView {
  note(text: string): void;
  progress(event: EventOf<'progress'>): void;
  /** Names a step whose progress is unknown. */
  step(text: string): void;
}

export interface ImportContext {
  readonly view: ImportView;
  /** Writes the parts of a split GGUF as one file. */
  merge(part: string, out: string): Promise<void>;
  readonly signal: AbortSignal;
}

export interface Target {
  /** Notes what may make the import of a run's outputs fail. @throws FaultError if it is bound to fail */
  checkPlan(planned: PlannedModels, view: ImportView): Promise<void>;
  add(source: ImportSource, context: ImportContext): Promise<Imported>;
}
