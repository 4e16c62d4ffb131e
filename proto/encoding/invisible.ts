/** Names the characters that come along when text is pasted, and that an editor shows as a space or not at all. */

const INVISIBLE = /[^\S\t-\r ]|\p{Cf}/u;

export function findInvisible(text: string): RegExpExecArray | undefined {
  return INVISIBLE.exec(text) ?? undefined;
}

export function describeInvisible(character: string): string {
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');
  const name = /[\u00A0\u2007\u202F]/.test(character)
    ? 'a no-break space'
    : 'an invisible character';
  return `${name} (U+${code})`;
}
