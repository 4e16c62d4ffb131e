/** Options that many commands share: which daemon to use, the output format, and queueing. */

import { type Command, Option, type OptionValues } from 'commander';

/** The values of the options that a function adds to a command. */
export type OptionsOf<Add extends (command: never) => { opts(): unknown }> = ReturnType<
  ReturnType<Add>['opts']
>;
/** A command before its first option. */
export type None = Record<never, never>;
export type Shared = OptionsOf<typeof withShared<[], None>>;

/** Adds a group of options whose types are inferred separately: the compiler gives up on a chain of about sixty. */
export function withGroup<A extends unknown[], O extends OptionValues, More extends OptionValues>(
  command: Command<A, O>,
  add: (command: Command) => Command<[], More>,
): Command<A, O & More> {
  return add(command as unknown as Command) as unknown as Command<A, O & More>;
}

export const dataOption = () =>
  new Option('--data <dir>', "the daemon's data directory").env('QUANTD_DATA');
export const jsonOption = () => new Option('--json', 'print one JSON object per line');

export const verboseOption = () =>
  new Option('--verbose', 'show all details of the run, not only its result');

export const spreadOption = () =>
  new Option('--spread', 'give each model to one idle machine of the cluster').conflicts([
    ...['solo', 'now', 'leave', 'poolOutputs'],
    ...['stream', 'keepSource', 'keepMoments', 'imatrix'],
  ]);

/** Options of every command that asks a daemon or reads its files. */
export function withShared<A extends unknown[], O extends OptionValues>(command: Command<A, O>) {
  return command.addOption(dataOption()).addOption(jsonOption());
}

/** Options of every command that starts a run. */
export function withDaemonOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .option('--solo', 'start a daemon for this command alone, even if one is running')
    .addOption(dataOption())
    .option('--threads <n>', 'threads of a daemon started for this command')
    .option('--gpu <on|off|index>', 'the graphics cards that this daemon computes on')
    .option('--ram <size>', 'memory limit for that daemon, such as 2GiB')
    .addOption(new Option('--max-buffer-size <size>', 'alias for --ram').conflicts('ram'))
    .addOption(jsonOption());
}

/** The same, and those of a run that may take long. */
export function withDetachOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  const detached = command
    .addOption(
      new Option('--detach', 'return immediately; quantd attach follows the run').conflicts('solo'),
    )
    .addOption(
      new Option('--notify <command>', 'command to run when the run ends (docs/runs.md)').conflicts(
        'solo',
      ),
    );
  return withDaemonOptions(detached);
}

/** The same, and those of a run that waits for others. */
export function withQueueOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return withDetachOptions(
    command
      .addOption(verboseOption())
      .option('--now', "do not wait for other runs, or for the machine's hours"),
  );
}
