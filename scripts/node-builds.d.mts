export const supportedNode: string;
export function fetchNode(version: string, platform?: string): string;
export const supportedNpms: readonly string[];
export function fetchNpm(version: string): string;
