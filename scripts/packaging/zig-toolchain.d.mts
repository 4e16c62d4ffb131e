export const cache: string;
export function findZigLibrary(): string;
