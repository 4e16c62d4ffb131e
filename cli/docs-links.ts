/**
 * Turns references to the docs into absolute paths, for users who have no checkout.
 *
 *   "see docs/runs.md" ──▶ withPages ──▶ "see /usr/lib/node_modules/quantd/docs/runs.md"
 */

import { fileURLToPath } from 'node:url';

// This file is one folder below the program's own, bundled or not.
const home = fileURLToPath(new URL('..', import.meta.url));

export function withPages(text: string): string {
  return text.replace(/(?<![\w/])docs\/[\w/-]+\.md\b/g, (page) => home + page);
}
