// UDP watch: writes down when the process that loads this opens a socket for UDP, or loads what hyperdht is made of.
//   UDP_SEEN=FILE node --require ./udp-watch.cjs …
const { appendFileSync } = require('node:fs');
const dgram = require('node:dgram');
const { syncBuiltinESMExports } = require('node:module');

const say = (what) => appendFileSync(process.env.UDP_SEEN, `${what}: ${process.argv.join(' ')}\n`);

const { createSocket } = dgram;
dgram.createSocket = (...options) => {
  say('socket');
  return createSocket(...options);
};
syncBuiltinESMExports();

const load = process.dlopen;
process.dlopen = (target, file, ...rest) => {
  if (/udx-native|sodium-native/.test(file)) say('hyperdht');
  load(target, file, ...rest);
};
