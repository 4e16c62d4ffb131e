// Bench texts: human-written text, for bench-divergence.mjs. It comes from Debian's packages, which need
// no root to download and unpack. Settings are chosen on `tuning`, and only `report` is reported.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';

const faq = (language) => [
  `debian-faq-${language}`,
  `usr/share/doc/debian/FAQ/debian-faq.${language}.txt.gz`,
];
const reference = (language) => [
  `debian-reference-${language}`,
  `usr/share/debian-reference/debian-reference.${language}.txt.gz`,
];
const python = (module) => ['libpython3.11-stdlib', `usr/lib/python3.11/${module}.py`];
const perl = (module) => ['perl-modules-5.36', `usr/share/perl/5.36.0/${module}.pm`];
const cpp = (header) => ['libstdc++-12-dev', `usr/include/c++/12/bits/${header}`];

/** By set and kind: package and file, in Debian 12. */
const SOURCES = {
  report: {
    code: [python('tarfile'), cpp('deque.tcc'), python('pdb'), perl('Getopt/Long')],
    manuals: ['de', 'fr', 'ru', 'ja'].map(faq),
  },
  tuning: {
    English: [reference('en')],
    code: [python('mailbox'), cpp('vector.tcc')],
    manuals: ['es', 'it'].map(reference),
  },
};

/** For each kind of text in a set, its documents. `place` keeps the packages. */
export function textsOf(set, place) {
  return Object.entries(SOURCES[set]).map(([kind, sources]) => ({
    kind,
    documents: sources.map(([name, file]) => {
      const bytes = readFileSync(join(unpacked(name, place), file));
      if (kind === 'code') return bytes.toString();
      const paragraphs = paragraphsOf(gunzipSync(bytes).toString());
      // Translations have paragraphs that are still in English.
      const isOwn = (paragraph) => file.includes('.en.') || !/ the /.test(paragraph);
      return paragraphs.filter(isOwn).join('\n\n');
    }),
  }));
}

function unpacked(name, place) {
  const folder = join(place, name);
  if (existsSync(folder)) return folder;
  const part = `${folder}.part`;
  mkdirSync(part, { recursive: true });
  execFileSync('apt-get', ['download', name], { cwd: part, stdio: 'pipe' });
  const archive = readdirSync(part).find((file) => file.endsWith('.deb'));
  execFileSync('dpkg-deb', ['-x', archive, '.'], { cwd: part });
  renameSync(part, folder);
  return folder;
}

// Shorter paragraphs are headings and commands.
const PARAGRAPH_BYTES_MIN = 200;

/** The indented paragraphs of a manual, each on one line, without tables and lists of contents. */
function paragraphsOf(manual) {
  return manual
    .split(/\n\s*\n/)
    .filter((paragraph) => /^ {4}\S/.test(paragraph) && !/\||--|\d\.\d+\. /.test(paragraph))
    .map((paragraph) =>
      paragraph.trim().replace(/(?<=[\u3000-\uffff])\n +(?=[\u3000-\uffff])/g, ''),
    )
    .map((paragraph) => paragraph.replace(/\s+/g, ' '))
    .filter((paragraph) => Buffer.byteLength(paragraph) >= PARAGRAPH_BYTES_MIN);
}
