/** The loopback hub's list of an owner's models. */

import type { ServerResponse } from 'node:http';
import { sendJson } from './answers.ts';
import type { Repository } from './repository.ts';

// Small, so that there are several pages.
const PAGE_MODELS = 2;

/** As on the hub, it has the names of files only if they are asked for. */
export function listModels(
  repositories: readonly Repository[],
  seesPrivate: boolean,
  hubUrl: string,
  response: ServerResponse,
): void {
  const url = new URL(response.req.url ?? '/', hubUrl);
  const { searchParams } = url;
  const from = Number(searchParams.get('cursor') ?? 0);
  const owned = repositories.filter(
    ({ name, access }) =>
      name.startsWith(`${searchParams.get('author')}/`) && (seesPrivate || access !== 'private'),
  );
  const models = owned.slice(from, from + PAGE_MODELS).map(({ name, access, files }) => ({
    id: name,
    private: access === 'private',
    ...(searchParams.has('expand', 'siblings') && {
      siblings: files.map(({ path }) => ({ rfilename: path })),
    }),
  }));
  searchParams.set('cursor', String(from + PAGE_MODELS));
  const hasMore = from + PAGE_MODELS < owned.length;
  sendJson(response, models, hasMore ? { link: `<${url}>; rel="next"` } : {});
}
