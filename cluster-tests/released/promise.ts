/**
 * Promise: what users of a released version rely on, and what a later one breaks of it.
 *
 *   checkout ──▶ promiseOf ──▶ fixtures/released/VERSION/promise.json ──▶ brokenBy(later one) ──▶ lines
 *
 * scripts/record-promise.mjs writes the record. Who promises more breaks nothing.
 */

import { join } from 'node:path';
import { commandsOf } from './commands.ts';
import { DeclaredShapes } from './declared-shapes.ts';
import { lossesOf, type Shape, type Use } from './shape.ts';

/** Who writes and who reads what a part is about: users write commands and recipes. */
const uses = {
  commands: 'read',
  recipe: 'read',
  /** What `--json` prints, by the `type` of the line. */
  lines: 'written',
  /** Exit codes by fault. */
  faults: 'written',
  /** Files beside the outputs. */
  release: 'written',
  /** The options of the library, and all else that it exports. */
  libraryOptions: 'read',
  library: 'written',
} as const satisfies Record<string, Use>;

type Part = keyof typeof uses;
/** Versions before 0.5.0 have no library. */
export type Promised = { readonly [Each in Part]?: Shape };

/** @param root of a checkout that is set up */
export async function promiseOf(root: string): Promise<Promised> {
  const commands = await commandsOf(join(root, 'build', 'cli.mjs'));
  const shapes = new DeclaredShapes(root);
  try {
    const library = shapes.exported('cli/library/api.d.ts');
    return {
      commands,
      libraryOptions: Object.fromEntries(library.filter(([name]) => name.endsWith('Options'))),
      library: Object.fromEntries(library.filter(([name]) => !name.endsWith('Options'))),
      recipe: shapes.named('proto/formats/recipe-file.ts', 'RecipeFile'),
      lines: shapes.printed(),
      faults: shapes.exits(),
      release: {
        'quantd.lock.json': shapes.named('proto/formats/lockfile.ts', 'LockFile'),
        'quantd.lock.json.sig': shapes.named('proto/formats/lockfile.ts', 'LockSignature'),
        'attestations.ndjson': shapes.named('proto/formats/lockfile.ts', 'AttestationLine'),
        'quantd.left.json': shapes.named(
          'proto/formats/remote-outputs-record.ts',
          'RemoteOutputsRecord',
        ),
      },
    };
  } finally {
    shapes.close();
  }
}

// They have no number of their own, so that of the lockfile (LOCK_SCHEMA) is theirs too.
const NUMBERED = ['quantd.lock.json', 'quantd.lock.json.sig', 'attestations.ndjson'] as const;

interface Numbered {
  readonly number: number;
  readonly promised: Promised;
}

/** Files of a release that have other fields than those of a released version with the same number. */
export function unnumbered(own: Numbered, released: Numbered): string[] {
  if (own.number !== released.number) return [];
  const textOf = ({ promised: { release = {} } }: Numbered, file: string): string =>
    JSON.stringify(new Map(Object.entries(release)).get(file));
  return NUMBERED.filter((file) => textOf(own, file) !== textOf(released, file));
}

/** What of `promised` a later version does not keep, a line each. */
export function brokenBy(later: Promised, promised: Promised): string[] {
  return (Object.keys(uses) as Part[]).flatMap((part) =>
    lossesOf(promised[part] ?? {}, later[part] ?? {}, uses[part], part),
  );
}
