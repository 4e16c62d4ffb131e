/** The types of an mmproj file, as llama.cpp's own converter has them; most people take the first. */
export const MMPROJ_TYPES = ['F16', 'BF16', 'F32', 'Q8_0'] as const;
export type MmprojType = (typeof MMPROJ_TYPES)[number];
