#!/bin/sh
# A publisher's script for quantd 0.3.0. It needs quantd on PATH, FIXTURES, a hub, and an empty working directory.
set -eux

MODEL="$FIXTURES/published/smollm"
SHORT='--chunks 2 --ctx 64'
head -c 1500 "$FIXTURES/evaluation.txt" > diary.txt

# Runs a command that must end with this exit code and error code.
fails() {
  wanted=$1 code=$2 status=0
  shift 2
  quantd "$@" 2> error || status=$?
  test "$status" = "$wanted"
  grep "$code" error
}

# The default text is the mixed one, and --overwrite replaces a matrix of the former text with it.
quantd release "$MODEL" --name M --type Q4_K_M --calibration default $SHORT --out a
test -f a/M-GGUF/calibration/quantd-default-2.jsonl
quantd imatrix "$MODEL" --calibration default-1 $SHORT --out mine.gguf
quantd imatrix "$MODEL" --calibration default $SHORT --out mine.gguf --overwrite
cmp mine.gguf a/M-GGUF/M-imatrix.gguf

# A matrix of a CSV file as plain text stays when the command is repeated. See "Upgrading" in CHANGELOG.md.
if quantd --version | grep -q '^0\.3\.0'; then NO_CHAT=; else NO_CHAT=--no-chat; fi
{ echo id,text; seq 20 | sed 's/.*/&,It is & in the morning and the sun is up./'; } > set.csv
quantd imatrix "$MODEL" --calibration set.csv $SHORT --out set.gguf $NO_CHAT
cp set.gguf before.gguf
quantd imatrix "$MODEL" --calibration set.csv $SHORT --out set.gguf
cmp before.gguf set.gguf

# A release has neither a private text nor its name or path, and is made again only with that text.
quantd release "$MODEL" --name M --type Q4_K_M --calibration diary.txt $SHORT --out b
test -z "$(grep -rl diary b; find b -name '*diary*')"
mv diary.txt moved.txt
fails 2 QD-6536 reproduce b/M-GGUF/quantd.lock.json --source "$MODEL"
echo 'another text' > diary.txt
fails 2 QD-6536 reproduce b/M-GGUF/quantd.lock.json --source "$MODEL"
quantd reproduce b/M-GGUF/quantd.lock.json --source "$MODEL" --calibration moved.txt

# The card is the publisher's to edit.
echo 'Thanks to all testers.' >> b/M-GGUF/README.md
quantd verify b/M-GGUF
quantd publish b/M-GGUF --repo maker/M-GGUF --yes

# A given matrix is named after the model. Added types join the release, unless their options differ.
quantd release "$MODEL" --name M --type Q4_0 --imatrix mine.gguf --out c
test -f c/M-GGUF/M-imatrix.gguf
fails 2 QD-6609 release "$MODEL" --name M --type Q5_1 --imatrix mine.gguf --pure --out c
quantd release "$MODEL" --name M --type Q4_1 --imatrix mine.gguf --out c --overwrite
test "$(grep -c 'M-Q4_[01].gguf' c/M-GGUF/SHA256SUMS)" = 2

# Parts lie in a folder of their own, and a model that reads pictures gets an mmproj file.
quantd release "$FIXTURES/published/gemma4-moe-vision" --name M --type Q8_0 --split-max-tensors 32 --out d
test -f d/M-GGUF/M-Q8_0/M-Q8_0-00001-of-*.gguf
test -f d/M-GGUF/*mmproj*.gguf
