/**
 * Finds the chat templates of a checkpoint, and decides which ones apply.
 *
 *   chat_template.jinja and additional_chat_templates/, chat_template.json, tokenizer_config.json
 *     ──▶ chooseTemplates ──▶ the templates of the first that has one
 *
 * transformers looks in the same order; older exports leave an older template in the last file.
 */

import { ConfigReader, isJsonObject, parseJsonFile } from './config.ts';
import type { JsonObject } from './json.ts';

export interface ChatTemplate {
  readonly name: string;
  readonly text: string;
}

/** The name of the template that programs use by default. */
export const DEFAULT_TEMPLATE = 'default';
const TEMPLATE_FILE = 'chat_template.jinja';
const TEMPLATE_FOLDER = 'additional_chat_templates/';

interface TemplateSources {
  /** Texts of the `.jinja` files, by path. */
  readonly files: ReadonlyMap<string, string>;
  /** The content of chat_template.json, if it exists. */
  readonly json: JsonObject | undefined;
  readonly tokenizerConfig: JsonObject;
}

interface ChosenTemplates {
  readonly templates: readonly ChatTemplate[];
  readonly notices: readonly string[];
}

/** Whether the path is that of a chat template. */
export function isTemplateFile(file: string): boolean {
  const inFolder = file.startsWith(TEMPLATE_FOLDER) && file.endsWith('.jinja');
  return file === TEMPLATE_FILE || (inFolder && !file.slice(TEMPLATE_FOLDER.length).includes('/'));
}

export function chooseTemplates({
  files,
  json,
  tokenizerConfig,
}: TemplateSources): ChosenTemplates {
  const texts = [...files].map(([file, saved]): ChatTemplate => {
    // With core.autocrlf, a clone would otherwise give another output.
    const text = saved.replaceAll('\r\n', '\n');
    const name = file.slice(TEMPLATE_FOLDER.length).replace(/\.jinja$/, '');
    return { name: file === TEMPLATE_FILE ? DEFAULT_TEMPLATE : name, text };
  });
  const places = [
    { file: TEMPLATE_FILE, templates: texts },
    { file: 'chat_template.json', templates: templatesOf('chat_template.json', json) },
    {
      file: 'tokenizer_config.json',
      templates: templatesOf('tokenizer_config.json', tokenizerConfig),
    },
  ]
    // A failed download or an editor leaves an empty one, which must not hide a good one.
    .map(({ file, templates }) => ({ file, templates: templates.filter(hasText) }))
    .filter(({ templates }) => templates.length > 0);
  const [used] = places;
  const skipped = [...files].filter(([, text]) => !hasText({ text }));
  const ofEmpty = skipped.map(([file]) => `${file} is empty, and is ignored`);
  if (used === undefined) return { templates: [], notices: ofEmpty };
  const text = defaultOf(used.templates);
  const other = places.find(({ templates }) => defaultOf(templates) !== text);
  const notices = [
    ...ofEmpty,
    ...(other === undefined
      ? []
      : [`${other.file} has a different chat template from ${used.file}, which is the one used`]),
    ...(text === undefined
      ? [`${used.file} has no default chat template: programs must select one by name`]
      : []),
  ];
  return { templates: used.templates.toSorted((a, b) => (a.name < b.name ? -1 : 1)), notices };
}

/** The template in a file that the user names: its text, or a template inside its JSON. */
export function templateOfFile(file: string, text: string): string | undefined {
  if (!/^\s*\{\s*"/.test(text)) return text;
  const values = parseJsonFile(file, new TextEncoder().encode(text));
  return defaultOf(templatesOf(file, values));
}

function hasText({ text }: Pick<ChatTemplate, 'text'>): boolean {
  return text.trim() !== '';
}

function defaultOf(templates: readonly ChatTemplate[]): string | undefined {
  return templates.find(({ name }) => name === DEFAULT_TEMPLATE)?.text;
}

/** JSON files have one template, or a list of named ones. */
function templatesOf(file: string, values: JsonObject | undefined): ChatTemplate[] {
  const reader = new ConfigReader(file, values ?? {});
  const key = 'chat_template';
  if (!reader.has(key)) return [];
  const own = reader.values[key];
  if (!Array.isArray(own)) return [{ name: DEFAULT_TEMPLATE, text: reader.string(key) }];
  return own.filter(isJsonObject).flatMap(({ name, template: text }) => {
    return typeof name === 'string' && typeof text === 'string' ? [{ name, text }] : [];
  });
}
