/** Finds the pictures that a model card shows from its own repository. */

import { posix } from 'node:path';
import MarkdownIt from 'markdown-it';

const PICTURE = /\.(?:a?png|avif|bmp|gif|jpe?g|svg|webp)$/i;
const COMMENT = /<!--.*?(?:-->|$)/gs;
const TAG = /<(?:img|source)\s[^<>]*>/gi;
const SOURCE = /\s(src|srcset)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>]+))/gi;

/**
 * A picture that is only mentioned, in a comment or in code, does not count.
 * @param repository `org/name`
 * @returns paths from the top of the repository
 */
export function findPictures(card: string, repository: string): string[] {
  const markdown = new MarkdownIt({ html: true });
  const tags = markdown.render(card).replace(COMMENT, '').match(TAG) ?? [];
  const addresses = tags.flatMap(addressesIn).map(markdown.utils.unescapeAll);
  const paths = addresses.flatMap((address) => pathOf(address, repository) ?? []);
  return [...new Set(paths.filter((path) => PICTURE.test(path)))];
}

function addressesIn(tag: string): string[] {
  return [...tag.matchAll(SOURCE)].flatMap(([, name = '', double, single, bare]) => {
    const value = double ?? single ?? bare ?? '';
    // Each entry of a srcset is an address and a size.
    return name.toLowerCase() === 'src' ? [value] : value.split(/[\s,]+/);
  });
}

/** Undefined for an address outside the repository. */
function pathOf(address: string, repository: string): string | undefined {
  const [, name, inner] =
    /^(?:https?:\/\/[^/]+)?\/([^/]+\/[^/]+)\/(?:resolve|raw)\/main\/(.+)/.exec(address) ?? [];
  const relative = name === repository ? inner : address;
  try {
    const path = posix.normalize(decodeURIComponent(relative?.replace(/[?#].*/s, '') ?? ''));
    return /^(?:\w+:|\/|\.\.\/)|\\|\0/.test(path) ? undefined : path;
  } catch {
    // A stray percent sign names no file.
    return undefined;
  }
}
