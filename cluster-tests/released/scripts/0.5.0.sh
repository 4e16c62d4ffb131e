#!/bin/sh
# A user's script for quantd 0.5.0. It needs quantd on PATH, FIXTURES, and an empty working directory.
set -eux

export BASE="$FIXTURES/published/llama3"
export ADAPTER="$FIXTURES/adapters/llama-lora"
BEST='--name M --type Q4_K_M --best --method 3 --chunks 2 --ctx 64 --score-chunks 1'

# An adapter is merged, and its best file is compared with the plain type.
quantd quantize "$ADAPTER" --base "$BASE" $BEST --out a --json > events
test "$(ls a | LC_ALL=C sort | xargs)" = 'M-Q4_K_M_MIXR.gguf M-Q4_K_M_MIXR.toml M-imatrix.gguf'
grep '"type":"recommendation"' events | grep '"onGpu"' | grep -q '"plain":{"name":"Q4_K_M"'
grep -q 'method = 3' a/M-Q4_K_M_MIXR.toml

# Repeating it computes nothing.
quantd quantize "$ADAPTER" --base "$BASE" $BEST --out a --json | grep -q '"unitsMade":0'

# The library plans, makes, inspects and scores a file, and its errors have codes.
mkdir node_modules
ln -s "$(dirname "$(realpath "$(command -v quantd)")")/.." node_modules/quantd
node --input-type=module <<'END'
import assert from 'node:assert/strict';
import { inspect, plan, QuantdError, quantize, release, score } from 'quantd';

const { ADAPTER: source, BASE: base } = process.env;
const options = { base, name: 'M', types: ['Q8_0'], out: 'b' };
const planned = await plan(source, options);
const [file] = (await quantize(source, options)).files;
assert.equal(file.bytes, planned.files[0].bytes);
assert.equal((await inspect(file.path)).metadata['general.architecture'], 'llama');
const [{ kld }] = await score(source, { base, files: [file.path], chunks: 2 });
assert.ok(kld.value > 0);
assert.match((await release(source, { ...options, scoreChunks: 0 })).path, /b\/M-GGUF$/);
await assert.rejects(inspect('./missing.gguf'), (error) => error instanceof QuantdError && /^QD-/.test(error.code));
END
