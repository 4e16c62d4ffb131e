/** Lets a test act in the middle of a run's download. */

import { directoryRepository, type RepositoryFile } from '../support/hub/repository.ts';
import { CHECKPOINT, type Desk, OPEN_MODEL } from './desk.ts';

/** The hub calls `act` once, when it is about to send weights and `isDue` holds. */
export async function interruptDownload(
  { hub }: Desk,
  isDue: () => boolean,
  act: () => void,
): Promise<void> {
  const repository = await directoryRepository(CHECKPOINT, { name: OPEN_MODEL });
  let hasActed = false;
  const files = repository.files.map(
    (file): RepositoryFile => ({
      ...file,
      read: (offset, bytes) => {
        if (!hasActed && isDue()) {
          hasActed = true;
          act();
        }
        return file.read(offset, bytes);
      },
    }),
  );
  hub.serve({ ...repository, files });
}
