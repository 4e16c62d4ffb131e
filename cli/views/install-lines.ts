/** The lines that install this quantd on another machine. Read next: ../installer/install.sh, which they run. */

import type { Download, PackageView } from '../../proto/reports/cluster.ts';

interface InstallLine {
  readonly systems: string;
  readonly line: string;
}

const WRONG_CHECKSUM = 'The install script has the wrong checksum. Copy the line again.';

/** Each line downloads an install script, checks its digest, runs it, and then runs `next`. It saves no file. */
export function listInstallLines({ scripts }: PackageView, next: string): InstallLine[] {
  if (scripts === undefined) return [];
  return [
    { systems: 'Linux or macOS', line: shellLine(scripts.sh, next) },
    { systems: 'Windows, in PowerShell', line: powerShellLine(scripts.powerShell, next) },
  ];
}

/** Most of it runs in sh, so that bash, zsh and fish can all take it. */
function shellLine({ url, sha256 }: Download, next: string): string {
  const steps = [
    `u="${url}"`,
    's=$(curl -fgsS "$u" || wget -qO- "$u") || { echo "Cannot download $u with curl or wget." >&2; exit 3; }',
    // macOS has only shasum, and a Linux without Perl only sha256sum.
    `printf "%s\\n" "$s" | (sha256sum || shasum -a 256) 2>/dev/null | grep -q ${sha256} || { echo "${WRONG_CHECKSUM}" >&2; exit 3; }`,
    'sh -c "$s"',
  ];
  return `sh -c '${steps.join('; ')}' && export PATH="$HOME/.local/bin:$PATH" && ${next}`;
}

/** The execution policy applies only to files. The script adds quantd to this session's Path, and throws if it fails. */
function powerShellLine({ url, sha256 }: Download, next: string): string {
  const steps = [
    // Otherwise PowerShell would go on to the next step after some errors.
    "$ErrorActionPreference = 'Stop'",
    `$b = (Invoke-WebRequest '${url}' -UseBasicParsing).RawContentStream.ToArray()`,
    `if ((Get-FileHash -InputStream ([IO.MemoryStream]::new($b))).Hash -ne '${sha256}') { throw '${WRONG_CHECKSUM}' }`,
    'Invoke-Expression ([Text.Encoding]::UTF8.GetString($b))',
  ];
  return `& { ${[...steps, next].join('; ')} }`;
}
