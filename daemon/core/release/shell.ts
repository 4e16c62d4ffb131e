/** Renders the options of a release, for the commands that its pages print. */

import { posixWord } from '../../../proto/encoding/escape.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';

type Inputs = Pick<PureLock, 'source' | 'base' | 'mtp' | 'calibration'>;

/** The source, with the base of an adapter. A path that only the publisher knows becomes a shell variable. */
export function sourceArg({ source, base }: Inputs): string {
  return `${placeWord(source, 'SOURCE')}${base ? ` --base ${placeWord(base, 'BASE')}` : ''}`;
}

/** The option that names the MTP head, if there is one. */
export function headArgs({ mtp }: Inputs): string[] {
  return mtp === undefined ? [] : ['--mtp', placeWord(mtp, 'HEAD')];
}

function placeWord({ repository, commit }: Inputs['source'], variable: string): string {
  return repository === undefined
    ? `"$${variable}"`
    : posixWord(`${repository}@${commit ?? 'main'}`);
}

/** The variables of `reproduceLine`, and what they stand for. */
export function variablesOf({ source, base, mtp, calibration }: Inputs): string[] {
  const hidden = calibration?.privateTexts?.length ?? 0;
  const texts =
    hidden === 1 ? 'the private text' : `the ${hidden} private texts, with commas between them`;
  return [
    ...(source.repository === undefined
      ? [`SOURCE is the path to the ${base ? 'adapter' : 'checkpoint'}`]
      : []),
    ...(base && base.repository === undefined ? ['BASE is the path to its base model'] : []),
    ...(mtp && mtp.repository === undefined
      ? ['HEAD is the path to the checkpoint of the MTP head']
      : []),
    ...(hidden === 0 ? [] : [`TEXT is the file of ${texts}`]),
  ];
}

export function reproduceLine(lock: Inputs): string {
  const texts = lock.calibration?.privateTexts === undefined ? '' : ' --calibration "$TEXT"';
  const sources = [sourceArg(lock), ...headArgs(lock)].join(' ');
  return `quantd reproduce quantd.lock.json --source ${sources}${texts}`;
}

/** Where a release keeps the recipe that it was made by, if there was one. */
export const RECIPE_FILE = 'recipe.toml';
/** Where it keeps the file of `--chat-template`. */
export const TEMPLATE_FILE = 'chat_template.jinja';
