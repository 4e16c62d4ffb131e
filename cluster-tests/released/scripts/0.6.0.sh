#!/bin/sh
# A user's script for quantd 0.6.0. It needs quantd on PATH, FIXTURES, and an empty working directory.
set -eux

MODEL="$FIXTURES/published/qwen3"
TUNE='--steps 8 --ctx 64 --score-chunks 2 --json'

# The best file of two bits comes with a suggestion to tune it.
quantd quantize "$MODEL" --name M --type Q2_K --best --method 4 --chunks 2 --ctx 64 --score-chunks 1 --out a --json > events
grep '"type":"recommendation"' events | grep -q '"tune":{'
grep -q 'method = 4' a/M-Q2_K_MIXR.toml

# Tuning writes a file and scores both. Repeating it succeeds.
quantd quantize "$MODEL" --name M --type Q2_K,BF16 --out b
quantd tune "$MODEL" b/M-Q2_K.gguf --out tuned.gguf -y $TUNE > events
grep '"type":"tuned"' events | grep -q '"gain":{"value"'
test "$(grep -c '"type":"score"' events)" = 2
quantd inspect tuned.gguf --json | grep -q 'quantd.tune.input_sha256'
quantd tune "$MODEL" b/M-Q2_K.gguf --out tuned.gguf $TUNE | grep -q '"type":"done"'

# Without a gain it succeeds too, and writes nothing.
quantd tune "$MODEL" b/M-BF16.gguf --out none.gguf $TUNE --steps 1 > events
test ! -e none.gguf

# An adapter becomes a GGUF for --lora.
quantd convert "$FIXTURES/adapters/llama-lora" --base "$FIXTURES/published/llama3" --adapter-only --type F16 --out lora.gguf
quantd inspect lora.gguf --json | grep -q 'adapter.lora.alpha'
quantd quantize --help-all | grep -q -e --spread
