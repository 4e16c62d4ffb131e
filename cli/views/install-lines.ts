/** The lines that install this quantd on another machine. Read next: ../installer/main.ts, which they run. */

import type { PackageView } from '../../proto/reports/cluster.ts';

interface InstallLine {
  readonly systems: string;
  readonly line: string;
}

/** Each line downloads the package, checks its digest, installs it, and then runs `next`. */
export function listInstallLines({ url, sha256 }: PackageView, next: string): InstallLine[] {
  const file = new URL(url).pathname.slice(1);
  const install = `tar -xzOf ${file} package/build/install.cjs | node - ${file}`;
  const noNode =
    'Install Node 22 or newer from https://nodejs.org, then paste this line into a new terminal.';
  const sh = [
    `curl -fO '${url}'`,
    // macOS has shasum, and a Linux without Perl only sha256sum.
    `echo '${sha256}  ${file}' | "$(command -v shasum || echo sha256sum)" -c`,
    `{ command -v node >/dev/null || ! echo '${noNode}'; }`,
    install,
    // The installer uses this folder if npm's own needs root.
    'export PATH="$PATH:$HOME/.local/bin"',
    next,
  ];
  // The PowerShell that comes with Windows has no &&, and downloads slowly while it shows progress.
  const powerShell = [
    `$ProgressPreference = 'SilentlyContinue'`,
    `Invoke-WebRequest '${url}' -OutFile ${file} -UseBasicParsing`,
    `if ((Get-FileHash ${file} -ErrorAction Stop).Hash -ne '${sha256}') { throw 'The package has the wrong checksum.' }`,
    `if (!(Get-Command node -ErrorAction Ignore)) { throw '${noNode}' }`,
    install,
    `if (!$LASTEXITCODE) { ${next} }`,
  ];
  return [
    { systems: 'Linux or macOS', line: sh.join(' && ') },
    { systems: 'Windows, in PowerShell', line: `& { ${powerShell.join('; ')} }` },
  ];
}
