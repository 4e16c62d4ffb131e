/** Redacts invites, tokens, passwords and the names of private texts from text that others may read. */

import type { RunRequest } from '../requests/requests.ts';

/** A shorter text is not a secret, and masking it would damage other words. */
const SECRET_CHARACTERS_MIN = 6;

const secretPatterns: readonly (readonly [RegExp, string])[] = [
  // An invite, even if line breaks have split it.
  [/\bqd1(\s*[0-9a-z]{16,})+/gi, 'qd1…'],
  [/\bhf_(oauth_[\w.-]+|[0-9a-zA-Z]{6,})/g, 'hf_…'],
  // If Node cannot send a header, its error quotes the whole text.
  [/\bBearer\s+[^\s"']+/gi, 'Bearer …'],
  // User and password in a URL.
  [/:\/\/[^\s/]+@/g, '://…@'],
];

/** @param secrets those that have no form to recognize them by */
export function withoutSecrets(text: string, secrets: Iterable<string>): string {
  let masked = text;
  for (const secret of secrets) {
    if (secret.length >= SECRET_CHARACTERS_MIN) masked = masked.replaceAll(secret, '…');
  }
  for (const [pattern, shown] of secretPatterns) masked = masked.replace(pattern, shown);
  return masked;
}

// A text in the folder of a release, unless it comes with quantd.
const TEXT_IN_RELEASE = /\bcalibration\/(?!quantd-default|MANIFEST\.json)[\w.-]+/g;

/** Even the name of a user's text is private, and so is that of an imatrix, which may be named after its text. */
export function withoutTextNames(text: string, requests: readonly RunRequest[]): string {
  const paths = requests.flatMap(privatePaths);
  const names = new Set([...paths, ...paths.map((path) => path.replace(/^.*\//s, ''))]);
  let masked = text;
  // A path first, since it contains the name. Whole words only, since a name may be as short as `a`.
  for (const name of [...names].filter(Boolean).sort((a, b) => b.length - a.length)) {
    const literal = name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
    masked = masked.replace(new RegExp(`(?<![\\w.-])${literal}(?![\\w-])`, 'g'), '…');
  }
  return masked.replace(TEXT_IN_RELEASE, 'calibration/…');
}

function privatePaths(request: RunRequest): readonly string[] {
  // A stored record may have none.
  if (request.kind === 'reproduce' || request.kind === 'update') return request.calibration ?? [];
  const files = [
    ...(('calibration' in request && request.calibration?.files) || []),
    ...('texts' in request ? request.texts : []),
    ...('imatrix' in request && request.imatrix ? [request.imatrix] : []),
    ...('inFiles' in request ? request.inFiles : []),
  ];
  return files.flatMap(({ path, given }) => [path, given]);
}
