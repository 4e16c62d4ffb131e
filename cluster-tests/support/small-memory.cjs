// Makes the process that loads this believe that it has so much memory, so that a small source counts as large.
//   PRETENDED_MEMORY=16000000 node --require ./small-memory.cjs …
// @ts-check
process.constrainedMemory = () => Number(process.env['PRETENDED_MEMORY']);
