/** The options by which a machine's owner limits it. `up`, `join`, `service install` and `limits` all take them. */

import type { Command, OptionValues } from 'commander';
import { collect } from './option-values.ts';

export function withLimitOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .option('--threads <n>', 'worker threads; with 0 it computes nothing for others')
    .option('--ram <size>', 'memory to offer, such as 8GiB')
    .option('--disk <size>', 'disk space to offer, such as 50GiB (default: half of the free space)')
    .option(
      '--gpu <on|off|index>',
      'the graphics cards to compute on: all, none or one (default: on, but off for a guest)',
    )
    .option(
      '--hours <hours>',
      'work only at these times, such as 22-7, or "mon-fri 22:30-7, sat-sun 0-24"',
    )
    .option(
      '--busy <percent>',
      'pause while other programs use more than this percentage of the CPU or the graphics card (default: 50 for a guest, else 100)',
    )
    .option(
      '--battery <pause|work>',
      'what to do on battery (default: pause only the work for other machines)',
    )
    .option('--upload <speed>', 'upload rate limit, such as 20Mbit')
    .option('--download <speed>', 'download rate limit, such as 100Mbit')
    .option(
      '--auto-upgrade <on|off>',
      "as a member: install the coordinator's newer versions unasked, which lets it run any code here (default: off)",
    );
}

export function withGuestOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .option('--credit <name>', 'as a guest: the name under which releases may credit you')
    .option(
      '--agree <models>',
      "as a guest: help with ORG/NAME, 'ORG/*' or all models without being asked (repeatable)",
      collect,
    )
    .option(
      '--daily-download <size>',
      "as a guest: the most that --agree may download in a day (default: 50GiB with 'ORG/*' or all)",
    );
}
