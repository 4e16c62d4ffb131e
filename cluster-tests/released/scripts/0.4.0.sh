#!/bin/sh
# A user's script for quantd 0.4.0. It needs quantd on PATH, FIXTURES, and an empty working directory.
set -eux

MODEL="$FIXTURES/published/qwen3"
SHORT='--chunks 2 --ctx 64'

# choose names a type, and the plan of the best file writes nothing.
quantd choose "$MODEL" --fits 1GB --json | grep -q '"best":{"ftype":"Q8_0"'
quantd plan "$MODEL" --type Q4_K_M --best $SHORT --out a --json | grep -q '"type":"estimate"'
test ! -e a

# --best leaves one model file, its recipe and the matrix, and recommends the file.
quantd quantize "$MODEL" --name M --type Q4_K_M --best $SHORT --score-chunks 1 --out a --json > events
test "$(ls a | LC_ALL=C sort | xargs)" = 'M-Q4_K_M_MIXR.gguf M-Q4_K_M_MIXR.toml M-imatrix.gguf'
grep '"type":"recommendation"' events | grep '"name":"Q4_K_M_MIXR"' | grep '"memoryBytes"' | grep -q '"kld"'

# Repeating it succeeds, and the recipe gives the same file.
cp a/M-Q4_K_M_MIXR.gguf first.gguf
quantd quantize "$MODEL" --name M --type Q4_K_M --best $SHORT --score-chunks 1 --out a
quantd quantize "$MODEL" --name M --recipe a/M-Q4_K_M_MIXR.toml --out b
cmp first.gguf a/M-Q4_K_M_MIXR.gguf
cmp first.gguf b/M-Q4_K_M_MIXR.gguf

quantd score "$MODEL" first.gguf --human-text --round-activations --chunks 2 --ctx 64 --json | grep -q '"type":"score"'

# --replace-types drops the earlier types from a release.
quantd release "$MODEL" --name M --type Q4_0 --out c
quantd release "$MODEL" --name M --type Q8_0 --replace-types --out c
test -z "$(grep M-Q4_0.gguf c/M-GGUF/SHA256SUMS)"
