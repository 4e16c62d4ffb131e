#!/bin/sh
# A user's script for quantd 0.8.0. It needs quantd on PATH, FIXTURES, and an empty working directory.
set -eux

MODEL="$FIXTURES/published/qwen3"

# A plan has the expected peak of memory, and the least memory that the run needs.
quantd plan "$MODEL" --type Q4_K_M --best --ram 128MiB --json > estimate
grep -q '"ramBytes":[1-9]' estimate
grep -q '"ramBytesMin":[1-9]' estimate

# The lockfile of a release records the graphics card that it was made for. Repeating the command succeeds.
quantd release "$MODEL" --name M --type Q8_0 --no-score --vram 8GB --out a -y
grep -q '"schema": *[7-9]' a/M-GGUF/quantd.lock.json
quantd release "$MODEL" --name M --type Q8_0 --no-score --vram 8GB --out a -y
quantd verify a/M-GGUF --source "$MODEL"

# A GGUF is a source for plain types, and a local source is not streamed.
quantd convert "$MODEL" --type F16 --out f16.gguf
quantd quantize f16.gguf --name G --type Q4_0 --stream --out b
test -e b/G-Q4_0.gguf
