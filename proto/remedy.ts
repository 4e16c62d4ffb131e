/**
 * What a user can do about a fault, as data. The terminal words it with options, and the dashboard
 * (cli/page/shared/remedies.tsx) as a sentence with a button or a field.
 *
 *   FaultKind.remedies, or those of the place that finds the fault ──▶ FaultMessage.remedies ──▶ toHint, or the page
 */

export type Remedy =
  /** A hub token, or another one. */
  | { readonly kind: 'token' }
  /** The user accepts the model's licence on this page. */
  | { readonly kind: 'licence'; readonly url: string }
  /** The base model of an adapter, or another one. */
  | { readonly kind: 'base' }
  /** Another model, or another form of it. */
  | { readonly kind: 'model' }
  /** This source instead. The label says what it is. */
  | { readonly kind: 'source'; readonly source: string; readonly label: string }
  /** Another output folder. */
  | { readonly kind: 'folder' }
  /** Deleting what earlier runs have left in the data directory. */
  | { readonly kind: 'clean' }
  /** Another name in Ollama. */
  | { readonly kind: 'name' }
  /** Accepting the defect with this code. */
  | { readonly kind: 'allow'; readonly code: string }
  | { readonly kind: 'retry' }
  /** Something that the user does outside quantd. Its text names no option and no variable. */
  | { readonly kind: 'step'; readonly text: string }
  /** The advice for a terminal, where that names options, variables or commands. The page leaves it out. */
  | { readonly kind: 'terminal'; readonly text: string }
  /** A command for a shell, and what it is for. */
  | { readonly kind: 'command'; readonly purpose: string; readonly line: string };

export const step = (text: string): Remedy => ({ kind: 'step', text });

/** @param drive its mount point, or its letter */
export const freeSpaceOn = (drive: string): Remedy => step(`free some space on the drive ${drive}`);

export const inTerminal = (text: string): Remedy => ({ kind: 'terminal', text });

/** The remedies that many faults share. */
export const remedies = {
  token: { kind: 'token' },
  base: { kind: 'base' },
  model: { kind: 'model' },
  folder: { kind: 'folder' },
  clean: { kind: 'clean' },
  name: { kind: 'name' },
  retry: { kind: 'retry' },
  download: step('download the model again into an empty folder, or use its name on Hugging Face'),
  original: step("use the model's checkpoint, or its BF16, F16 or Q8_0 GGUF"),
  moveFile: step('move that file away'),
  freeSpace: step('free some space on that disk'),
  addMachine: step('add a machine with more memory and disk space'),
  quickFile: step('make the quick file, or choose another size'),
  connection: step('check the connection to the hub'),
  convertElsewhere: step("convert the model with llama.cpp's converter, and use that GGUF"),
  /** For a fault that only the options of a terminal's command can cause. */
  options: {
    kind: 'command',
    purpose: 'this run needs other options; to see which, run this in a terminal',
    line: 'quantd runs',
  },
  report: {
    kind: 'command',
    purpose: 'to report this, write a bug report',
    line: 'quantd bugreport',
  },
} as const satisfies Record<string, Remedy>;

/**
 * The hint for a terminal.
 * @param quote makes one shell word of a source
 */
export function toHint(list: readonly Remedy[], quote = (source: string) => source): string {
  // Such advice says in options what the other remedies say in buttons.
  const hasOwnWords = list.some(({ kind }) => kind === 'terminal');
  const shown = hasOwnWords ? list.filter(({ kind }) => kind === 'terminal') : list;
  return shown.map((remedy, at) => joint(shown[at - 1], remedy) + toClause(remedy, quote)).join('');
}

export const hintOf = (kind: { readonly remedies: readonly Remedy[] }): string =>
  toHint(kind.remedies);

function joint(before: Remedy | undefined, remedy: Remedy): string {
  if (before === undefined) return remedy.kind === 'source' ? 'pass ' : '';
  if (before.kind === 'licence' || remedy.kind === 'retry') return ', then ';
  return remedy.kind === 'source' && before.kind !== 'source' ? ', or pass ' : ', or ';
}

function toClause(remedy: Remedy, quote: (source: string) => string): string {
  switch (remedy.kind) {
    case 'token':
      return 'set HF_TOKEN, or use --hub-token-file FILE';
    case 'licence':
      return `accept its licence at ${remedy.url}`;
    case 'base':
      return 'name the base model with --base';
    case 'model':
      return 'name another model';
    case 'source':
      return `${remedy.label}, ${quote(remedy.source)}`;
    case 'folder':
      return 'choose another --out';
    case 'clean':
      return 'free what earlier runs have left with quantd clean';
    case 'name':
      return 'choose another name';
    case 'allow':
      return `to accept the defect, add --allow ${remedy.code}`;
    case 'retry':
      return 'run the same command again';
    case 'step':
    case 'terminal':
      return remedy.text;
    case 'command':
      return `${remedy.purpose}: ${remedy.line}`;
  }
}
