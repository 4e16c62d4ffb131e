// Prepare: what npm runs in a clone.
//   its own, for a git URL    ──▶ the package, which npm then installs
//   a checkout                ──▶ nothing: `npm run setup` builds it
import { lstatSync, mkdirSync, readdirSync, realpathSync, renameSync, rmSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));

/** npm packs what lies in its clone afterwards. */
async function becomePackage() {
  replaceLinkToClone();
  // How npm was told to install quantd is not how to install what builds it.
  for (const name of ['global', 'include', 'omit']) delete process.env[`npm_config_${name}`];
  const { installPackages } = await import('./setup.mjs');
  installPackages(false);
  const { layOutPackage } = await import('./package-layout.mjs');
  const made = `${root}/build/package`;
  await layOutPackage(made);
  for (const name of readdirSync(root)) {
    if (name !== 'build' && name !== '.git') rmSync(`${root}/${name}`, { recursive: true });
  }
  renameSync(made, `${root}/made`);
  rmSync(`${root}/build`, { recursive: true });
  for (const name of readdirSync(`${root}/made`))
    renameSync(`${root}/made/${name}`, `${root}/${name}`);
  rmSync(`${root}/made`, { recursive: true });
}

/**
 * With `-g` npm installs its clone too: as a link to it, through which it would then unpack the
 * package into the clone, and remove both.
 */
function replaceLinkToClone() {
  const modules = process.platform === 'win32' ? 'node_modules' : 'lib/node_modules';
  const link = `${process.env.npm_config_global_prefix}/${modules}/quantd`;
  const isLink = lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  if (!isLink || realpathSync(link) !== realpathSync(root)) return;
  rmSync(link);
  mkdirSync(link);
}

if (process.env._PACOTE_NO_PREPARE_ !== undefined) await becomePackage();
