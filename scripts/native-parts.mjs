// Native parts: what hyperdht and hyperswarm load besides JavaScript.
//   node_modules/NAME/prebuilds/PLATFORM ──▶ copyNativeParts ──▶ native/PLATFORM/NAME.node beside the bundles
import { cpSync, existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

export const thisPlatform = `${process.platform}-${process.arch}`;
const NAMES = ['sodium-native', 'udx-native'];

/** For esbuild: the bundle loads them from there. */
export const nativeParts = {
  name: 'native-parts',
  setup: ({ onLoad }) =>
    onLoad({ filter: /(sodium|udx)-native[\\/]binding\.js$/ }, ({ path }) => ({
      contents: `
        // Seen from chunks/, where all is that a program loads later.
        const file = '../native/' + process.platform + '-' + process.arch + '/${basename(dirname(path))}.node';
        module.exports = require(file);`,
    })),
};

export function copyNativeParts(root, into, platforms) {
  for (const name of NAMES) {
    for (const platform of platforms) {
      const file = join(root, 'node_modules', name, 'prebuilds', platform, `${name}.node`);
      if (existsSync(file)) cpSync(file, join(into, 'native', platform, `${name}.node`));
    }
  }
}
