/** The steps of a random history of one repository: commands of two publishers, and what happens around them. */

import { seededRandom } from '../../support/checkpoints/random.ts';

export const TYPES = ['Q8_0', 'Q4_0', 'Q5_0'] as const;
export const PUBLISHERS = ['first', 'second'] as const;

export type PublisherName = (typeof PUBLISHERS)[number];

/** What goes wrong during a command. With `race`, the editor commits while the files are uploaded. */
export type Failure = 'commit' | 'preupload' | 'download' | 'race';

export interface Command {
  readonly kind: 'release' | 'update' | 'update by name' | 'publish';
  readonly by: PublisherName;
  readonly isSecret: boolean;
  readonly options: readonly string[];
  readonly failure: Failure | undefined;
}

export type Happening =
  | { readonly kind: 'new template' | 'new weights' | 'delete repository' | 'edit card' }
  | { readonly kind: 'put on hub'; readonly file: string }
  | {
      readonly kind: 'delete local file' | 'replace local file';
      readonly by: PublisherName;
      readonly file: string;
    };

export type Step = Command | Happening;

export const fileOf = (type: string): string => `tiny-${type}.gguf`;

export function randomSteps(seed: number, count: number): Step[] {
  const random = seededRandom(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[random.below(items.length)] as Item;
  const sometimes = (oneIn: number, ...words: string[]): string[] =>
    random.below(oneIn) === 0 ? words : [];
  const updateOptions = (): string[] => [
    ...pick([[], ['--add', pick(TYPES)], ['--add', pick(TYPES)], ['--remove', pick(TYPES)]]),
    ...sometimes(3, '--overwrite'),
  ];
  const optionsOf = {
    release: () => ['--type', pick(TYPES), ...sometimes(3, '--overwrite')],
    update: updateOptions,
    'update by name': updateOptions,
    publish: () => [...sometimes(4, '--prune'), ...sometimes(4, '--overwrite')],
  };
  const command = (kind: Command['kind']): Command => ({
    kind,
    by: pick(PUBLISHERS),
    // Half of the histories are mostly about the private model.
    isSecret: (random.below(5) === 0) === (seed % 2 === 0),
    options: [
      ...optionsOf[kind](),
      ...sometimes(3, '--delete-uploaded'),
      ...sometimes(8, pick(['--public', '--private'])),
    ],
    failure: pick<Failure | undefined>([
      ...(['commit', 'preupload', 'download', 'race'] as const),
      ...Array.from({ length: 16 }, () => undefined),
    ]),
  });
  const local = (kind: 'delete local file' | 'replace local file'): Step => ({
    kind,
    by: pick(PUBLISHERS),
    file: fileOf(pick(TYPES)),
  });
  const weighted: readonly (readonly [number, () => Step])[] = [
    [6, () => command('release')],
    [8, () => command('update')],
    [8, () => command('update by name')],
    [6, () => command('publish')],
    [3, () => ({ kind: 'new template' })],
    [1, () => ({ kind: 'new weights' })],
    [2, () => ({ kind: 'delete repository' })],
    [2, () => ({ kind: 'edit card' })],
    [2, () => ({ kind: 'put on hub', file: pick(['notes.md', 'notes.md', fileOf(pick(TYPES))]) })],
    [2, () => local('delete local file')],
    [1, () => local('replace local file')],
  ];
  const makers = weighted.flatMap(([weight, make]) => Array.from({ length: weight }, () => make));
  const options = ['--type', pick(TYPES), ...(seed % 4 === 0 ? ['--private'] : [])];
  const first = { ...command('release'), options, failure: undefined };
  return [first, ...Array.from({ length: count - 1 }, () => pick(makers)())];
}
