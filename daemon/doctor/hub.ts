/** Checks that the hub and its storage answer and that it accepts the token, and compares its clock with ours. */

import { type DoctorRequest, type Finding, fine, found } from '../../proto/reports/doctor.ts';
import { isPublicHub } from '../../proto/requests/hub-access.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { type Greeting, probeHub, probeStorage } from '../adapters/hub/probe-hub.ts';
import { checkClock, ofFault } from './findings.ts';

export async function* checkHub({ hub }: DoctorRequest): AsyncIterable<Finding> {
  if (hub.offline === true) {
    yield fine('not checked: HF_HUB_OFFLINE is set');
    return;
  }
  try {
    const greeting = await probeHub(hub);
    if ('why' in greeting) {
      yield found('hub-unreachable', `${greeting.url} cannot be reached: ${greeting.why}`, {
        hint:
          greeting.hint ??
          'check the connection and HTTPS_PROXY, or set HF_ENDPOINT to a mirror; to work without a hub, set HF_HUB_OFFLINE=1',
      });
      return;
    }
    yield fine(`${greeting.url} answers`);
    yield checkToken(hub, greeting);
    yield* checkClock('the hub', greeting.aheadSeconds);
    yield await checkStorage(hub);
  } catch (error) {
    yield ofFault('bad-setting', error);
  }
}

async function checkStorage(hub: HubAccess): Promise<Finding> {
  const probe = await probeStorage(hub);
  if (probe === undefined) return fine('its storage was not checked');
  const { host, failure } = probe;
  if (failure === undefined) return fine(`${host} serves its files`);
  return found('storage-unreachable', `large files cannot be downloaded: ${failure.why}`, {
    hint: failure.hint ?? `check that your firewall or proxy allows ${host}`,
  });
}

function checkToken({ url, token, login }: HubAccess, { status }: Greeting): Finding {
  if (token === undefined) {
    const unsent = isPublicHub(url) ? '' : '; a stored login is sent only to huggingface.co';
    return fine(`no token, which public models do not need${unsent}`);
  }
  if (status === 200) return fine('it accepts the token');
  if (status !== 401) return fine('it does not say whether the token is valid');
  if (login !== undefined) {
    return found('login-expired', `the hub no longer accepts the login in ${login}`, {
      hint: 'for gated and private models, log in again: hf auth login',
    });
  }
  return found('token-refused', 'the hub rejects the token, even for public models', {
    hint: 'create a new token in your account settings, or omit HF_TOKEN and --hub-token-file',
  });
}
