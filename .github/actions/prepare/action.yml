name: Prepare
description: Prepares a Debian container for the scripts, which install everything else themselves.

runs:
  using: composite
  steps:
    # The checkout belongs to another user than the container's, and the build asks git for the commit.
    - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
