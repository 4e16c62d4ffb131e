#!/bin/sh
# A publisher's script for quantd 0.2.0. It needs quantd on PATH, FIXTURES, a hub, and an empty working directory.
set -eux

# The options of "Upgrading" in CHANGELOG.md: all that later versions need in addition.
if quantd --version | grep -q '^0\.2\.0'; then
  OLD_DEFAULT=default NO_CHAT= SHARE= REPLACE= FLAT= NO_MMPROJ=
else
  OLD_DEFAULT=default-1 NO_CHAT=--no-chat SHARE=--share-calibration
  REPLACE=--replace-types FLAT=--flat-parts NO_MMPROJ='--mmproj none'
fi

MODEL="$FIXTURES/published/smollm"
SHORT='--chunks 2 --ctx 64'
head -c 1500 "$FIXTURES/evaluation.txt" > my.txt
for n in 1 2 3 4 5 6 7 8; do
  echo '{"messages":[{"role":"user","content":"What is the time?"},{"role":"assistant","content":"It is '$n' in the morning."}]}'
done > chats.jsonl

# Runs a command as 0.2.0 understood it, then as it was written. The second must change nothing in the folder.
repeat() {
  folder=$1 as_then=$2 as_written=$3
  shift 3
  quantd "$@" $as_then
  cksum "$folder"/*.gguf > before
  quantd "$@" $as_written
  cksum "$folder"/*.gguf | cmp - before
}
OLD="--calibration $OLD_DEFAULT"
repeat a/M-GGUF "$OLD" '--calibration default' release "$MODEL" --name M --type Q4_K_M $SHORT --out a
test -f a/M-GGUF/calibration/quantd-default.txt
repeat b "$OLD" '--calibration default' quantize "$MODEL" --type Q4_K_M $SHORT --out b
repeat c "$OLD" '' imatrix "$MODEL" $SHORT --out c/mine.gguf
repeat d "$NO_CHAT" '' imatrix "$MODEL" --calibration chats.jsonl $SHORT --out d/chats.gguf

# A release with a text of one's own is made again without naming the text.
quantd release "$MODEL" --name M --type Q4_K_M --calibration my.txt $SHORT --out e --json > events
quantd reproduce e/M-GGUF/quantd.lock.json --source "$MODEL" --json >> events
quantd publish e/M-GGUF --repo maker/M-GGUF --yes

# Progress has a time left as soon as something is done.
grep '"type":"progress"' events | grep -v '"bytesDone":0,' > progress
test "$(grep -c '"secondsLeft":[0-9]' progress)" = "$(grep -c '' progress)"

# A release contains its text, and a given matrix under its own name.
quantd release "$MODEL" --name M --type Q4_K_M --calibration my.txt $SHORT --out e $SHARE
cmp my.txt e/M-GGUF/calibration/my.txt
quantd release "$MODEL" --name M --type Q4_0 --imatrix c/mine.gguf --out f $SHARE
cmp c/mine.gguf f/M-GGUF/mine.gguf

# A release lists the types of the last command.
quantd release "$MODEL" --name M --type Q5_1 --pure --out f $REPLACE
test "$(grep -o 'M-Q.*' f/M-GGUF/SHA256SUMS)" = M-Q5_1.gguf
test -f f/M-GGUF/M-Q4_0.gguf

# The GGUFs of a release are the model's, and all lie in its folder.
quantd release "$FIXTURES/published/gemma4-moe-vision" --name M --type Q8_0 --split-max-tensors 32 --out g $FLAT $NO_MMPROJ
test -f g/M-GGUF/M-Q8_0-00001-of-*.gguf
test -z "$(find g -name '*mmproj*')"
