/**
 * Reads the token of `hf auth login`. A login is the path of a file with one token, or `…/stored_tokens#NAME` for
 * one of the named tokens that HF_PROFILE selects.
 */

import { decodeLeniently } from '../encoding/decode-text.ts';

const NAMED_LOGIN = /^(.*[/\\]stored_tokens)#(.+)$/s;

/** @param login any login in the same folder */
export function selectProfile(login: string, profile: string): string {
  const file = NAMED_LOGIN.exec(login)?.[1] ?? login;
  return `${file.replace(/[^/\\]*$/, 'stored_tokens')}#${profile}`;
}

/** Undefined if there is no such login; public repositories need none. */
export function readLogin(
  login: string,
  readFile: (path: string) => Uint8Array,
): string | undefined {
  const [, file = login, profile] = NAMED_LOGIN.exec(login) ?? [];
  try {
    const text = decodeLeniently(readFile(file));
    return (profile === undefined ? text : findToken(text, profile))?.trim() || undefined;
  } catch {
    return undefined;
  }
}

/** The file is in INI format, with a section for each name. */
function findToken(text: string, profile: string): string | undefined {
  const section = text.split(/^(?=\[)/m).find((part) => {
    return part.split('\n', 1)[0]?.trim() === `[${profile}]`;
  });
  return /^hf_token *[=:](.*)$/m.exec(section ?? '')?.[1];
}
