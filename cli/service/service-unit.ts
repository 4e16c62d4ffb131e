/**
 * Generates the systemd unit, launchd agent or scheduled task that runs `quantd up`.
 *
 *   node, launcher, arguments ──▶ stableCommand ──▶ systemdUnit, launchdAgent ──▶ the text of a file
 */

import { shellWord } from '../../proto/encoding/escape.ts';

export const UNIT_NAME = 'quantd.service';
export const AGENT_LABEL = 'quantd';
export const TASK_NAME = 'quantd';

const UNIT_MARK = '# Written by quantd service install';
/** The command of every service starts like this, without an invite, which would end up in the system log. */
export const UP_ARGS = ['up', '--no-invite', '--data'];

// The daemon finishes and writes its current tasks before it ends.
export const STOP_SECONDS = 120;
export const RESTART_SECONDS = 10;

/**
 * The command line that starts a Node program, and still works after Node is upgraded.
 *
 * nvm, fnm, Homebrew and others have a folder for each version, and remove it with the version. A shell
 * then takes the last of the folders beside it.
 */
export function stableCommand(
  node: string,
  launcher: string,
  args: readonly string[],
  version: string = process.versions.node,
): string[] {
  if (![node, launcher].some((path) => path.includes(version))) return [node, launcher, ...args];
  const find = (path: string): string => {
    const parts = path.split('/').map((part) => (part.includes(version) ? '*' : quoted(part)));
    return `last ${quoted(path)} ${parts.join('/')}`;
  };
  const last = 'last() { for found; do :; done; [ ! -e "$1" ] || found=$1; }';
  const script = `${last}; ${find(node)}; node=$found; ${find(launcher)}; exec "$node" "$found" "$@"`;
  return ['/bin/sh', '-c', script, 'quantd', ...args];
}

const quoted = (text: string): string => (text === '' ? '' : shellWord(text));

/** A unit for `systemctl --user`. */
export function systemdUnit(args: readonly string[]): string {
  return `${UNIT_MARK}, which writes it anew.
[Unit]
Description=quantd, which makes GGUF files with the machines at home

[Service]
ExecStart=${args.map(systemdWord).join(' ')}
Restart=on-failure
RestartSec=${RESTART_SECONDS}
# The command tells its daemon.
KillMode=mixed
TimeoutStopSec=${STOP_SECONDS}

[Install]
WantedBy=default.target
`;
}

/** systemd reads `%` and `$` even inside quotes. */
function systemdWord(word: string): string {
  const escaped = word.replace(/[\\"]/g, '\\$&').replaceAll('%', '%%').replaceAll('$', '$$$$');
  return /^[\w@:,./=+-]+$/.test(word) ? word : `"${escaped}"`;
}

/** An agent for `launchctl`. launchd throttles every process type but Interactive. */
export function launchdAgent(args: readonly string[], log: string): string {
  const strings = args.map((word) => `    <string>${xmlText(word)}</string>`).join('\n');
  return `<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>Label</key>
  <string>${AGENT_LABEL}</string>
  <key>ProgramArguments</key>
  <array>
${strings}
  </array>
  <key>ProcessType</key>
  <string>Interactive</string>
  <key>RunAtLoad</key>
  <true/>
  <key>KeepAlive</key>
  <dict>
    <key>SuccessfulExit</key>
    <false/>
  </dict>
  <key>ExitTimeOut</key>
  <integer>${STOP_SECONDS}</integer>
  <key>StandardErrorPath</key>
  <string>${xmlText(log)}</string>
</dict>
</plist>
`;
}

/**
 * A task for `schtasks`. A headless conhost gives it no window. By default a task is killed after three days or on
 * battery, and has a low priority for I/O.
 */
export function scheduledTask(args: readonly string[], user: string): string {
  return `<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <Triggers>
    <LogonTrigger>
      <UserId>${xmlText(user)}</UserId>
    </LogonTrigger>
  </Triggers>
  <Settings>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>5</Priority>
  </Settings>
  <Actions>
    <Exec>
      <Command>conhost.exe</Command>
      <Arguments>--headless ${xmlText(args.map(windowsArgument).join(' '))}</Arguments>
    </Exec>
  </Actions>
</Task>
`;
}

/** Backslashes are special only before a quote. */
function windowsArgument(word: string): string {
  return `"${word.replace(/\\+(?="|$)/g, '$&$&').replaceAll('"', '\\"')}"`;
}

function xmlText(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}

function parseXmlText(text: string): string {
  return text.replaceAll('&lt;', '<').replaceAll('&gt;', '>').replaceAll('&amp;', '&');
}

export const isOwnUnit = (unit: string): boolean => unit.startsWith(UNIT_MARK);

/** launchd and Task Scheduler have no mark, so their command shows who has written it. */
export const isOwnCommand = (words: readonly string[]): boolean =>
  words.some((_, start) => UP_ARGS.every((word, index) => words[start + index] === word));

const QUOTED_OR_BARE = /"((?:\\.|[^"\\])*)"|(\S+)/g;

/** The arguments that `systemdUnit` was given. The installer reads them to keep a service's options. */
export function parseSystemdUnit(unit: string): string[] {
  const [, command = ''] = /^ExecStart=(.*)$/m.exec(unit) ?? [];
  return [...command.matchAll(QUOTED_OR_BARE)].map(
    ([word, quoted]) => quoted?.replace(/\\(.)|([%$])\2/g, '$1$2') ?? word,
  );
}

/** The arguments that `launchdAgent` was given. */
export function parseLaunchdAgent(agent: string): string[] {
  const [, array = ''] = /<array>(.*?)<\/array>/s.exec(agent) ?? [];
  return [...array.matchAll(/<string>(.*?)<\/string>/gs)].map(([, word = '']) =>
    parseXmlText(word),
  );
}

/** The arguments that `scheduledTask` was given. */
export function parseScheduledTask(task: string): string[] {
  const [, command = ''] = /<Arguments>--headless (.*)<\/Arguments>/s.exec(task) ?? [];
  const halve = (backslashes: string): string => backslashes.slice(0, backslashes.length / 2);
  return [...parseXmlText(command).matchAll(QUOTED_OR_BARE)].map(
    ([word, quoted]) => quoted?.replace(/\\+(?="|$)/g, halve) ?? word,
  );
}
