// Serves or writes a generated model, or counts how often a command reads it. See README.md.
// @ts-check
import { load } from '../../scripts/load.mjs';

await load('full-size/generated-main.ts');
