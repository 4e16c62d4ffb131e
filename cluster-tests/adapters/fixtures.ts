/** The adapters that PEFT and MLX-LM have written for the models of fixtures/published/. */

import { fileURLToPath } from 'node:url';

export const adapters: string = fileURLToPath(new URL('../../fixtures/adapters', import.meta.url));
