/** Chooses the implementation for this machine. */

import { linux } from './linux.ts';
import { macos } from './macos.ts';
import type { System } from './system-interface.ts';
import { Windows } from './windows.ts';

function chooseSystem(): System {
  if (process.platform === 'win32') return new Windows();
  return process.platform === 'darwin' ? macos : linux;
}

export const system: System = chooseSystem();
