name: Prepare
description: Prepares a Debian container with GCC 16 for the scripts, which install everything else themselves.

runs:
  using: composite
  steps:
    # The checkout belongs to another user than the container's, and the build asks git for the commit.
    - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # Debian's own compiler is older than the one that the README asks for.
    - run: |
        micromamba create --yes --prefix /opt/gcc --channel conda-forge gxx=16 sysroot_linux-64=2.28
        echo /opt/gcc/bin >> "$GITHUB_PATH"
      shell: bash
