/** A dialog for choosing a folder or a GGUF on any drive. A browser's own picker does not reveal paths. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { FolderEntry, FolderListing } from '../../proto/page/answers.ts';
import { Fault } from './shared/fault.tsx';
import { Icon } from './shared/icon.tsx';
import { post } from './shared/requests.tsx';
import type { Failure } from './shared/sentences.ts';

interface PickerProps {
  /** A source may also be a GGUF. */
  readonly purpose: 'source' | 'output';
  readonly start: string | undefined;
  readonly onPick: (path: string) => void;
}

const TEXTS = {
  source: {
    button: 'Browse…',
    title: 'Choose a checkpoint, an adapter or a GGUF',
    missing: 'This folder does not exist. The list shows the nearest one that does.',
  },
  output: {
    button: 'Change…',
    title: 'Choose where to save the file',
    missing: 'This folder is new. quantd creates it when the run starts.',
  },
} as const;

export function Picker(props: PickerProps) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        <Icon name="folder" />
        {TEXTS[props.purpose].button}
      </button>
      {isOpen && <PickerDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function useListing(start: string | undefined, showsHidden: boolean) {
  const [listing, setListing] = useState<FolderListing>();
  const [fault, setFault] = useState<Failure>();
  const lastRequest = useRef(0);
  const open = async (path: string | undefined): Promise<void> => {
    const request = ++lastRequest.current;
    const answer = await post<FolderListing>('folder', { path: path || undefined, showsHidden });
    if (request !== lastRequest.current) return;
    setFault(answer.fault);
    if (answer.value) setListing(answer.value);
  };
  useEffect(() => void open(listing?.path ?? start), [showsHidden]);
  return { listing, fault, open: (path: string | undefined) => void open(path) };
}

function PickerDialog({ purpose, start, onPick, onClose }: PickerProps & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [showsHidden, setShowsHidden] = useState(false);
  const { listing, fault, open } = useListing(start, showsHidden);
  // It may name a folder that does not exist yet.
  const [location, setLocation] = useState('');
  useEffect(() => setLocation(listing?.missing ?? listing?.path ?? ''), [listing]);
  useEffect(() => dialog.current?.showModal(), []);
  // Closing returns the focus to the button that has opened it.
  const close = (): void => dialog.current?.close();
  const pick = (path: string): void => {
    close();
    onPick(path);
  };
  const nameNewFolder = (): void => {
    const parent = `${listing?.path ?? ''}/`.replace(/\/+$/, '/');
    const field = dialog.current?.querySelector('input');
    setLocation(`${parent}new-folder`);
    field?.focus();
    requestAnimationFrame(() => field?.setSelectionRange(parent.length, field.value.length));
  };
  const enter = ({ kind, path }: FolderEntry): void => {
    if (purpose === 'source' && kind === 'gguf') pick(path);
    else open(path);
  };
  // The listing of a new folder is its nearest parent's, which must not pass for its contents.
  const isNew = purpose === 'output' && listing?.missing !== undefined;
  const shown = isNew ? { ...listing, parent: listing.path, entries: [], omitted: 0 } : listing;
  return (
    <dialog ref={dialog} aria-labelledby="picker" onClose={onClose}>
      <h2 id="picker">{TEXTS[purpose].title}</h2>
      <Location text={location} parent={shown?.parent} onEdit={setLocation} onOpen={open} />
      {fault && <Fault fault={fault} />}
      <p class="quiet small about-path" role="status">
        {listing?.missing !== undefined && TEXTS[purpose].missing}
      </p>
      <div class="browser">
        <ul class="places" aria-label="Drives">
          {listing?.places.map(({ name, path }) => (
            <li key={path}>
              <button type="button" class="plain" onClick={() => open(path)}>
                <Icon name="drive" />
                {name}
              </button>
            </li>
          ))}
        </ul>
        <Entries listing={shown} hasFiles={purpose === 'source'} onEnter={enter} />
      </div>
      <div class="buttons end">
        <label class="hidden-folders">
          <input
            type="checkbox"
            checked={showsHidden}
            onChange={(event) => setShowsHidden(event.currentTarget.checked)}
          />
          Show hidden folders
        </label>
        {purpose === 'output' && (
          <button type="button" onClick={nameNewFolder}>
            New folder
          </button>
        )}
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button type="button" class="main" onClick={() => location !== '' && pick(location)}>
          Use this folder
        </button>
      </div>
    </dialog>
  );
}

interface LocationProps {
  readonly text: string;
  readonly parent: string | undefined;
  readonly onEdit: (text: string) => void;
  readonly onOpen: (path: string) => void;
}

function Location({ text, parent, onEdit, onOpen }: LocationProps) {
  return (
    <div class="field-row">
      <button
        type="button"
        aria-label="Up one folder"
        aria-disabled={parent === undefined}
        onClick={() => parent !== undefined && onOpen(parent)}
      >
        <Icon name="up" />
      </button>
      <input
        aria-label="Location"
        spellcheck={false}
        value={text}
        onInput={(event) => onEdit(event.currentTarget.value)}
        onKeyDown={(event) => event.key === 'Enter' && onOpen(text)}
      />
    </div>
  );
}

interface EntriesProps {
  readonly listing: FolderListing | undefined;
  readonly hasFiles: boolean;
  readonly onEnter: (entry: FolderEntry) => void;
}

function Entries({ listing, hasFiles, onEnter }: EntriesProps) {
  const list = useRef<HTMLUListElement>(null);
  const entries = listing?.entries.filter(({ kind }) => hasFiles || kind !== 'gguf') ?? [];
  const enter = (entry: FolderEntry, clicks: number): void => {
    // The second click of a double click lands on an entry of the folder that the first has opened.
    if (clicks > 1) return;
    // The button disappears with its folder, and would take the keyboard's focus with it.
    list.current?.focus();
    list.current?.scrollTo(0, 0);
    onEnter(entry);
  };
  return (
    <ul ref={list} class="entries" aria-label="Contents" tabIndex={-1}>
      {listing?.kind === 'model' && hasFiles && (
        <li class="found">
          <Icon name="check" /> This folder has a checkpoint or an adapter.
        </li>
      )}
      {entries.map((entry) => (
        <li key={entry.path}>
          <button type="button" class="plain" onClick={({ detail }) => enter(entry, detail)}>
            <Icon name={entry.kind === 'gguf' ? 'file' : 'folder'} />
            <span>{entry.name}</span>
            {hasFiles && entry.kind === 'model' && <span class="badge">model</span>}
          </button>
        </li>
      ))}
      {listing?.kind === 'folder' && entries.length === 0 && (
        <li class="quiet">{hasFiles ? 'No folders or GGUFs here.' : 'No folders here.'}</li>
      )}
      {listing && listing.omitted > 0 && (
        <li class="quiet">{listing.omitted} more are not listed: type the path above.</li>
      )}
    </ul>
  );
}
