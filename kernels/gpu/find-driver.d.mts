export function hasNvidiaDriver(): boolean;
