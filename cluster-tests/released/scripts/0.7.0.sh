#!/bin/sh
# A user's script for quantd 0.7.0. It needs quantd on PATH, FIXTURES, and an empty working directory.
set -eux

MODEL="$FIXTURES/published/qwen3"

# A file for a graphics card is announced as soon as it is ready.
quantd choose "$MODEL" --vram 8GB --fits 24GB --json | grep -q '"gpu"'
quantd quantize "$MODEL" --name M --type Q4_K_M --best --chunks 2 --ctx 16 --score-chunks 1 --vram 8GB --out a -y --json > events
grep '"type":"ready"' events | grep -q 'M-Q4_K_M_MIXR.gguf'

# Embedders and rerankers come with their llama-server command. Repeating a command succeeds.
quantd quantize "$FIXTURES/published/bert" --name E --type Q8_0 --out b --json > events
grep -q 'llama-server.*--embedding' events
quantd quantize "$FIXTURES/published/bert" --name E --type Q8_0 --out b
quantd inspect b/E-Q8_0.gguf --json | grep -q 'bert.pooling_type'
quantd quantize "$FIXTURES/published/bert-reranker" --type Q8_0 --out c --json > events
grep -q 'llama-server.*--rerank' events

# Gemma 3 has an mmproj file.
quantd mmproj "$FIXTURES/published/gemma3-vision" --out mmproj.gguf
quantd inspect mmproj.gguf --json | grep -q 'clip.has_vision_encoder'

# A layer can be pruned.
quantd quantize "$MODEL" --name P --type Q8_0 --prune-layers 1 --out d
test -e d/P-Q8_0.gguf
