// Kills the daemon as soon as it has journaled its first blocks. Load it with --require.
// @ts-check
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');

const { open } = fs.promises;

fs.promises.open = async (path, flags, mode) => {
  const handle = await open(path, flags, mode);
  if (/(?<!imatrix\.gguf)\.runs$/.test(String(path))) {
    handle.datasync = async () => {
      process.kill(process.pid, 'SIGKILL');
    };
  }
  return handle;
};

syncBuiltinESMExports();
