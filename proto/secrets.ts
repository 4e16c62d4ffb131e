/** Secrets: takes invites, tokens and passwords out of a text that others may read. */

/** A shorter text is no secret, and masking it would damage other words. */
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
