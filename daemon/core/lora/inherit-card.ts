/** Combines the model cards of an adapter and its base model. */

/** Terms of use pass on to a fine-tune. The name, author and data sets of the base model do not. */
const TERMS = /^(?:license|extra_gated_)/;
const DEFAULTS = /^(?:language|pipeline_tag)$/;

const entriesOf = (head: unknown): [string, unknown][] =>
  typeof head === 'object' && head !== null
    ? Object.entries(head).filter(([, value]) => value !== undefined && value !== null)
    : [];

/** Each argument is a front matter, as parsed YAML. */
export function inheritCard(adapter: unknown, base: unknown): object {
  const own = entriesOf(adapter);
  const hasLicense = own.some(([key]) => key === 'license');
  const inherited = entriesOf(base).filter(
    ([key]) =>
      DEFAULTS.test(key) || (TERMS.test(key) && !(hasLicense && key.startsWith('license'))),
  );
  return Object.fromEntries([...inherited, ...own]);
}
