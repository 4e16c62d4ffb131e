/** The options of the commands that read a release from a hub, or upload one. */

import { type Command, InvalidArgumentError, Option, type OptionValues } from 'commander';
import { HUB_PREFIX, parseHubName } from '../../proto/hub-name.ts';
import { commitMessage } from '../../proto/requests/publish-request.ts';
import type { Publishing } from '../../proto/requests/publishing.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { resolve } from '../system/paths.ts';
import type { None, OptionsOf } from './shared-options.ts';
import { type HubOptions, hubOf, sourceOf } from './source-options.ts';

export function messageOption() {
  return new Option(
    '-m, --message <text>',
    "the commit's message (default: what has changed)",
  ).argParser((text) => {
    if (commitMessage.safeParse(text).success) return text;
    throw new InvalidArgumentError('It must be one short line.');
  });
}

export function deleteUploadedOption() {
  return new Option('--delete-uploaded', 'delete each GGUF here once the hub has confirmed it');
}

/** A path that exists comes first, as for a source. */
export function releaseFields(
  given: string,
  options: HubOptions,
): { release: string; hub?: HubAccess } {
  const release = sourceOf(given, options.hubUrl);
  const isName = release.startsWith(HUB_PREFIX) && parseHubName(release) !== undefined;
  // Nobody names a repository like a file, so that is a mistyped path.
  if (!isName || /^[^/]+\/[^/]+\.(gguf|json)$/.test(given)) return { release: resolve(given) };
  return { release, hub: hubOf(options) };
}

export function withPublishOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .option(
      '--publish <org/name>',
      "upload the release to this repository; {model} stands for the model's name",
    )
    .addOption(deleteUploadedOption())
    .addOption(messageOption())
    .option('--private', 'create a private repository, and refuse a public one')
    .addOption(
      new Option('--public', 'create a public repository, and refuse a private one').conflicts(
        'private',
      ),
    );
}

export function publishingOf(options: OptionsOf<typeof withPublishOptions<[], None>>): Publishing {
  const { publish: repository, message, deleteUploaded } = options;
  return { repository, message, deleteUploaded, private: options.private, public: options.public };
}
