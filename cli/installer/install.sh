#!/bin/sh
trap 'echo "error: this copy of install.sh is incomplete. Download it again." >&2; exit 3' EXIT
# Installs quantd for this user on Linux or macOS. It needs no root, npm or compiler.
#
# This script only fetches the package and, if necessary, a Node. The installer in the package does
# the rest. The work starts in the last line, so a truncated copy runs only the trap above.

# `npm run package` and `quantd up --lan` fill these in.
package_name=''
package_sha256=''
package_url=''

node_line=26
receipt_start='{"quantdReceipt":1}'

usage() {
  cat <<'END'
Usage: sh install.sh [FILE | URL] [--sha256 DIGEST]
       sh install.sh --uninstall

Installs or upgrades quantd in ~/.local. Without a file or URL, it installs the package that this
script was made for. --uninstall removes the program, and keeps the data directory.

  QUANTD_NODE_MIRROR       where to download Node (default: https://nodejs.org/dist)
  QUANTD_NO_MODIFY_PATH=1  leaves your shell's startup files alone
END
}

fail() {
  printf 'error: %s\n' "$*" >&2
  exit 3
}

fail_usage() {
  printf 'error: %s\n' "$*" >&2
  usage >&2
  exit 2
}

has() {
  command -v "$1" >/dev/null 2>&1
}

# is_older VERSION MINIMUM compares the first two numbers.
is_older() {
  set -- "$1.0" "$2.0"
  [ "${1%%.*}" -eq "${2%%.*}" ] && set -- "${1#*.}" "${2#*.}"
  [ "${1%%.*}" -lt "${2%%.*}" ]
}

# Checks a folder, or the one in which it would be created.
require_writable() {
  place=$1
  while [ ! -d "$place" ]; do place=${place%/*}; done
  [ ! -w "$place" ] || return 0
  # shellcheck disable=SC2012 # Only ls names an owner on both Linux and macOS.
  owner=$(ls -ld "$place/." 2>/dev/null | sed 's/^[^ ]*  *[^ ]*  *\([^ ]*\).*/\1/')
  user=$(id -un 2>/dev/null) || user=$owner
  [ "$owner" = "$user" ] ||
    fail "cannot write to $place, because it belongs to $owner. An earlier sudo may have created it." \
      "To make it yours, run: sudo chown -R $user \"$place\""
  fail "cannot write to $place. The folder or its disk is read-only."
}

# The temporary folder is beside the program, because /tmp may be small or forbid running programs.
# The receipt lets a later installer remove it if this script is killed (see receipts.ts).
make_temporary_folder() {
  [ -z "$temporary" ] || return 0
  require_writable "$folder"
  {
    mkdir -p "$folder" && receipt=$(mktemp "$folder/receipt-XXXXXXXXXXXX") &&
      name=script-${receipt##*-} &&
      printf '%s\n{"kind":"script","pid":%s}\n{"kind":"scratch","path":"%s"}\n' \
        "$receipt_start" $$ "$name" >"$receipt" &&
      mkdir -m 700 "$folder/$name" && temporary=$folder/$name
  } || fail "cannot write to $folder. The disk may be full or read-only."
}

remove_empty_folders() {
  rmdir "$folder" "$HOME/.local/lib" "$HOME/.local" 2>/dev/null || true
}

clean_up() {
  [ -n "$receipt" ] || return 0
  [ -z "$temporary" ] || rm -rf "$temporary"
  rm -f "$receipt"
  receipt='' temporary=''
  remove_empty_folders
}

require_megabytes() {
  free=$(df -Pk "$folder" 2>/dev/null | sed -n '2s/.* \([0-9][0-9]*\)  *[0-9]*% .*/\1/p')
  [ -z "$free" ] || [ "$free" -ge $(($1 * 1024)) ] ||
    fail "the disk is too full: $folder needs $1 MB, and has $((free / 1024)) MB." \
      "Free some space, and try again."
}

# download URL FILE
download() {
  if has curl; then
    if [ -t 2 ]; then progress=--progress-bar; else progress=--silent; fi
    case $1 in https:*) redirects=https ;; *) redirects=http,https ;; esac
    # A curl from a snap may not write below ~/.local, so it writes to a pipe. The file passes on its failure.
    rm -f "$2.failed"
    {
      curl --fail --globoff --location --proto-redir "=$redirects" "$progress" --show-error \
        --connect-timeout 30 --speed-time 60 --speed-limit 1 "$1" || : >"$2.failed"
    } | cat >"$2" && [ ! -e "$2.failed" ]
  elif has wget; then
    # Some builds of BusyBox crash if their wget is given a timeout.
    wget -q -O "$2" "$1"
  else
    fail "downloading $1 needs curl or wget. Install one of them, and try again."
  fi
}

fail_download() {
  fail "cannot download $1. The connection may have failed, or the disk may be full."
}

# has_checksum FILE DIGEST
has_checksum() {
  if has sha256sum; then
    digest=$(sha256sum <"$1")
  elif has shasum; then
    digest=$(shasum -a 256 <"$1")
  else
    fail "checking the download needs sha256sum or shasum. Install one of them, and try again."
  fi
  [ "${digest%% *}" = "$(echo "$2" | tr A-F a-f)" ]
}

# Without an argument, the package beside this script wins if it is the right one.
choose_default_package() {
  [ -n "$package_name" ] || fail_usage "name the package to install"
  sha256=${sha256:-$package_sha256}
  source=$(dirname -- "$0")/$package_name
  if [ -n "$package_url" ] && ! { [ -f "$source" ] && has_checksum "$source" "$sha256"; }; then
    source=$package_url
  fi
}

# Sets $package to a checked file.
fetch_package() {
  case $source in
    http://* | https://*)
      package=$temporary/quantd.tgz
      echo "Downloading $source"
      download "$source" "$package" || fail_download "$source"
      ;;
    *)
      package=$source
      [ -f "$package" ] || fail "there is no package at $package. Name one: sh install.sh FILE"
      ;;
  esac
  if [ -n "$sha256" ]; then
    has_checksum "$package" "$sha256" ||
      fail "$source has the wrong checksum, so nothing was installed. Download it again."
  elif [ "${source#http://}" != "$source" ]; then
    echo "warning: the package came over plain HTTP. Use --sha256 to check it." >&2
  fi
}

# Sets $system and $architecture, as Node names them.
detect_platform() {
  case $(uname -s) in
    Linux) system=linux ;;
    Darwin) system=darwin ;;
    MINGW* | MSYS* | CYGWIN*) fail "on Windows, run install.ps1 in PowerShell." ;;
    *) fail "quantd runs on Linux, macOS and Windows, but not on $(uname -s)." ;;
  esac
  case $(uname -m) in
    x86_64 | amd64) architecture=x64 ;;
    aarch64 | arm64) architecture=arm64 ;;
    *) fail "quantd needs a 64-bit x86 or Arm system, and this one is $(uname -m)." ;;
  esac
  # Under Rosetta, uname reports an Intel Mac, whose kernels would be emulated.
  if [ $system = darwin ] && [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]; then
    architecture=arm64
  fi
}

is_supported_node() {
  found=$("$1" -p 'process.arch + " " + process.versions.node' 2>/dev/null </dev/null) &&
    [ "${found% *}" = $architecture ] && ! is_older "${found#* }" $node_line
}

# Fails if Node's official build cannot run here.
check_system() {
  if [ $system = darwin ]; then
    macos=$(sw_vers -productVersion)
    ! is_older "$macos" 13.5 || fail "quantd needs macOS 13.5 or newer, and this is $macos."
  elif [ "$(getconf LONG_BIT 2>/dev/null)" = 32 ]; then
    fail "quantd needs a 64-bit system. This one has a 64-bit kernel, but 32-bit programs."
  elif glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null); then
    ! is_older "${glibc#* }" 2.28 ||
      fail "Node's official builds need glibc 2.28, and this system has $glibc." \
        "Upgrade the system, or run quantd in Docker."
  elif ldd --version 2>&1 | grep -q musl; then
    fail "Node's official builds need glibc, and this system has musl." \
      "Install its own Node and a compiler (on Alpine: apk add nodejs g++), and try again."
  fi
}

# Sets $release to the folder that has the checksums of the newest Node of its line.
download_checksums() {
  release=$mirror/latest-v$node_line.x
  download "$release/SHASUMS256.txt" "$temporary/SHASUMS256.txt" && return
  # Some mirrors have only the folders of single versions, and their list.
  download "$mirror/index.tab" "$temporary/index.tab" &&
    newest=$(sed -n "/^v$node_line\./{s/[^v0-9.].*//p;q;}" "$temporary/index.tab") &&
    [ -n "$newest" ] && release=$mirror/$newest &&
    download "$release/SHASUMS256.txt" "$temporary/SHASUMS256.txt" && return
  fail "cannot download $release/SHASUMS256.txt." \
    "Check the connection, or set QUANTD_NODE_MIRROR to a mirror of Node."
}

download_node() {
  check_system
  advice="Install Node $node_line or newer in another way, and try again."
  make_temporary_folder
  require_megabytes 300
  mirror=${QUANTD_NODE_MIRROR:-https://nodejs.org/dist}
  mirror=${mirror%/}
  echo "This machine has no Node $node_line or newer for $architecture, so quantd gets its own."
  download_checksums
  pattern="^[0-9a-f]{64}  node-v[0-9.]+-$system-$architecture\.tar\.gz\$"
  entry=$(grep -E "$pattern" "$temporary/SHASUMS256.txt") ||
    fail "$release lists no Node for $system-$architecture. $advice"
  archive=${entry##* }
  # A cached list of the latest release may name one that has just been replaced there.
  release=${archive#node-}
  release=$mirror/${release%%-*}
  echo "Downloading $release/$archive"
  download "$release/$archive" "$temporary/$archive" || fail_download "$release/$archive"
  has_checksum "$temporary/$archive" "${entry%% *}" ||
    fail "$release/$archive has the wrong checksum, so nothing was installed. Try again."
  build=${archive%.tar.gz}
  (cd "$temporary" && tar -xzof - "$build/bin/node" "$build/LICENSE" <"$archive" &&
    mv "$build/bin/node" "$build/LICENSE" . && rm "$archive") ||
    fail "cannot unpack $archive. The disk may be full."
  node=$temporary/node
  [ -x "$node" ] ||
    fail "the disk of $folder is mounted with noexec, which forbids running programs." \
      "Ask its administrator to allow that, or run quantd in Docker."
  reason=$("$node" --version 2>&1 </dev/null) && return
  case $reason in
    *libatomic.so*)
      fail "Node needs the library libatomic, which this system lacks." \
        "Install it (sudo apt-get install libatomic1, or sudo dnf install libatomic), and try again."
      ;;
    *) fail "Node's official build does not run on this machine: $reason. $advice" ;;
  esac
}

# Sets $node to the machine's Node, quantd's own, or a new download.
provide_node() {
  for node in node "$folder/node/node"; do
    if is_supported_node "$node"; then return; fi
  done
  download_node
}

# Sets $package, and $installer to the installer in it.
fetch_installer() {
  [ -n "$source" ] || choose_default_package
  for tool in tar gzip; do
    has $tool || fail "unpacking needs $tool. Install it, and try again."
  done
  make_temporary_folder
  require_megabytes 50
  fetch_package
  installer=$temporary/installer.mjs
  tar -xzOf - package/build/installer.mjs <"$package" >"$installer" ||
    fail "$source is damaged or older than quantd 0.9, or the disk is full."
}

install_quantd() {
  require_writable "$HOME/.local/bin"
  fetch_installer
  provide_node
  "$node" "$installer" $action "$folder" "$package" </dev/null
}

uninstall_quantd() {
  installer=$folder/installer.mjs
  if ! { [ -f "$installer" ] && grep -qsF '"path":"installer.mjs"' "$folder"/receipt-*; }; then
    # This script's own installer also knows an unfinished installation, and one without a receipt.
    if ! grep -qsF -e "$receipt_start" -e "Written by quantd's installer" \
      "$folder"/receipt-* "$folder/quantd.cjs"; then
      echo "quantd is not installed in $folder"
      return
    fi
    fetch_installer
  fi
  provide_node
  "$node" "$installer" uninstall "$folder" </dev/null
  clean_up
  remove_empty_folders
  [ ! -d "$folder" ] || echo "$folder stays, because it has files that the installer did not write."
}

main() {
  trap - EXIT
  set -eu
  action=install source='' sha256='' temporary='' receipt=''
  while [ $# -gt 0 ]; do
    case $1 in
      -h | --help) usage && return ;;
      --uninstall) action=uninstall ;;
      # For `quantd upgrade` of an earlier version whose Node is too old, so it never changes.
      --upgrade) action=upgrade ;;
      --sha256=?*) sha256=${1#*=} ;;
      --sha256)
        [ -n "${2:-}" ] || fail_usage "--sha256 needs a digest"
        sha256=$2
        shift
        ;;
      -*) fail_usage "unknown option $1" ;;
      *)
        [ -z "$source" ] || fail_usage "name only one package"
        source=$1
        ;;
    esac
    shift
  done
  [ -d "${HOME:-}" ] || fail "this user has no home folder. Set HOME to a folder that you own."
  # On macOS, sudo keeps HOME, which would then have files that only root can upgrade.
  if [ -n "${SUDO_USER:-}" ] && [ "$(id -u)" = 0 ] && [ -z "$(find "$HOME" -prune -user 0)" ]; then
    fail "quantd installs into your home folder. Run this without sudo."
  fi
  folder=$HOME/.local/lib/quantd
  trap clean_up EXIT
  trap 'exit 130' HUP INT TERM
  detect_platform
  if [ $action = uninstall ]; then uninstall_quantd; else install_quantd; fi
}

{ main "$@"; }
