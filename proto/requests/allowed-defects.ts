/** The field of `--allow`, in every request that writes a model. */

import * as z from 'zod';
import { defects, findDefect } from '../defects.ts';

/** The codes of the defects (defects.ts) that the user accepts. */
export const allowedDefects = z
  .array(z.string().refine(findDefect, 'is not the code of a defect'))
  .max(Object.keys(defects).length)
  .optional();
