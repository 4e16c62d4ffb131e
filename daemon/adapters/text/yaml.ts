/** Parses the YAML front matter of model cards. */

import { isScalar, Lexer, Parser, parseDocument, visit } from 'yaml';

// The results of an evaluation in a card have about eight levels. Thousands would crash the process.
const DEPTH_MAX = 64;

/**
 * Parses a text into JSON values. Anchors may not multiply their content.
 * @throws Error with the problem and its position
 */
export function parseYaml(text: string): unknown {
  checkDepth(text);
  // The package compares each key with all others of its map.
  const document = parseDocument(text, { schema: 'core', strict: true, uniqueKeys: false });
  const [error] = document.errors;
  if (error !== undefined) throw error;
  visit(document, {
    Map: (_, { items }) => {
      const keys = new Set<unknown>();
      for (const { key } of items) {
        const name = isScalar(key) ? key.value : key;
        if (keys.has(name)) throw new Error(`the key ${String(name)} appears twice`);
        keys.add(name);
      }
    },
  });
  return document.toJS({ maxAliasCount: 16 });
}

/** Looks at the nodes that are open after each token; unlike the rest of the package, this is not recursive. */
function checkDepth(text: string): void {
  const parser = new Parser();
  for (const word of new Lexer().lex(text)) {
    for (const _ of parser.next(word));
    if (parser.stack.length > DEPTH_MAX) {
      throw new Error(`more than ${DEPTH_MAX} levels of nesting`);
    }
  }
}
