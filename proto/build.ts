/**
 * Version and commit of a program, for users, other machines and lockfiles.
 *
 *   package.json, git ──▶ scripts/setup.mjs ──▶ Build ──▶ --version, hello, quantd.lock.json
 *
 * Programs of one version compute the same bytes and speak the same protocol; the commit only shows where to
 * get the program.
 */

export interface Build {
  readonly version: string;
  /** The short hash, with `-dirty` if files were changed; absent if it was built outside of git. */
  readonly commit?: string;
  /** The web page of `repository` in package.json, if that is set. It stays on this machine. */
  readonly url?: string;
}

/** It is untrusted, and becomes part of a command that people copy. */
export const COMMIT: RegExp = /^[0-9a-f]{7,64}(-dirty)?$/;

export const UPGRADE = 'git pull && npm run setup';

// The coordinator serves its own program: cli/views/install-lines.ts.
const SERVED = 'quantd up --lan on the newer one prints the line that installs it';

/** The hint after a message that another version may have sent. */
export const SAME_VERSION: string = `run one version on all machines (quantd --version shows it): ${SERVED}; in a checkout: ${UPGRADE}`;

/** The build in an object with other fields. */
export function buildOf({ version, commit }: Build): Build {
  return commit === undefined ? { version } : { version, commit };
}

/** Why machines of one version refuse each other if their kernels compute other numbers. */
export function whyOtherKernels(own: Build, other: Build): string {
  return (
    `it runs quantd ${buildText(other)}, this is ${buildText(own)}, and they compute different numbers; ` +
    `run one build on both, in each checkout of quantd: ${UPGRADE}`
  );
}

export function buildText({ version, commit }: Build): string {
  return commit === undefined ? version : `${version} (${commit})`;
}

const SET_UP = 'npm run setup';
// Versions before 0.11.0 stop at any warning, and later compilers have more of them. No byte depends on the flag.
const ALLOW_WARNINGS = 'sed -i.old /-Werror/d kernels/toolchain.mjs';

/** How to get this very build. */
export function howToGet({ version, commit }: Build): string {
  const setUp = isOlder(version, '0.11.0') ? `${ALLOW_WARNINGS} && ${SET_UP}` : SET_UP;
  if (commit === undefined) return `${setUp}, in a checkout of version ${version}`;
  return `${checkout(commit)} && ${setUp}, in a checkout of quantd`;
}

function checkout(commit: string): string {
  return `git fetch && git checkout ${commit.replace('-dirty', '')}`;
}

/** Whether `version` is older than `other`. */
export function isOlder(version: string, other: string): boolean {
  return version.localeCompare(other, 'en', { numeric: true }) < 0;
}

/** Why machines of two builds refuse each other, and what upgrades the older; undefined if they do not. */
export function whyOtherVersion(own: Build, other: Build): string | undefined {
  if (own.version === other.version) return undefined;
  const [older, newer] = isOlder(own.version, other.version) ? ['this', other] : ['that', own];
  const command = newer.commit === undefined ? UPGRADE : `${checkout(newer.commit)} && ${SET_UP}`;
  return (
    `it runs quantd ${buildText(other)}, this is ${buildText(own)}; ` +
    `upgrade ${older} machine: quantd upgrade on a member, or ${SERVED}; in a checkout: ${command}`
  );
}
