/** Asks for a hub token. It goes from this field to the daemon, which never sends it back. */

import { useId, useState } from 'preact/hooks';
import { post } from './requests.tsx';
import type { Failure } from './sentences.ts';

export function TokenField({ onSaved }: { onSaved: () => void }) {
  const id = useId();
  const [token, setToken] = useState('');
  const [refusal, setRefusal] = useState<Failure>();
  const save = async (): Promise<void> => {
    setToken('');
    const { fault } = await post('token', { token: token.trim() });
    setRefusal(fault);
    if (fault === undefined) onSaved();
  };
  return (
    <div class="field">
      <label for={id}>Access token</label>
      <div class="field-row">
        <input
          id={id}
          type="password"
          autocomplete="off"
          placeholder="hf_…"
          value={token}
          onInput={(event) => setToken(event.currentTarget.value)}
          onKeyDown={(event) => event.key === 'Enter' && void save()}
        />
        <button type="button" class="main" onClick={() => void save()}>
          Use the token
        </button>
      </div>
      {refusal && <p role="alert">{`This was not accepted: ${refusal.why ?? refusal.what}.`}</p>}
      <p class="small">
        <a href="https://huggingface.co/settings/tokens" target="_blank" rel="noreferrer">
          Create a token with read access
        </a>
        . It is sent only to the hub, and is not shown again.
      </p>
    </div>
  );
}
