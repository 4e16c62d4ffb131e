# Builds the package for all platforms, and tests it on each. ci.yml and release.yml call this.
name: Package

on:
  workflow_call:
    inputs:
      url:
        description: The folder in which the tarball will be published. The install scripts download it from there.
        type: string

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The kernels for Arm come from Debian 12's cross compiler. Like the others, they load with glibc 2.28.
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: npm run package -- --all --into build/dist ${URL:+--url "$URL"}
        env:
          URL: ${{ inputs.url }}
      - run: node scripts/packaging/check-imports.mjs
      - uses: actions/upload-artifact@v4
        with:
          name: package
          path: build/dist/
          if-no-files-found: error

  test:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2025, macos-15, macos-15-intel, ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v5
        with:
          name: package
          path: build/dist
      - run: node scripts/test-package.mjs build/dist/quantd-*.tgz
        shell: bash
      - name: Install and uninstall with install.sh
        if: runner.os != 'Windows'
        run: |
          sh build/dist/install.sh
          ~/.local/bin/quantd --version
          sh ~/.local/lib/quantd/install.sh --uninstall
      - name: Install and uninstall with install.sh, on a machine without Node
        if: runner.os != 'Windows'
        run: |
          export PATH=/usr/bin:/bin:/usr/sbin:/sbin
          sh build/dist/install.sh | grep 'its own Node'
          sh ~/.local/lib/quantd/install.sh --uninstall
      - name: Install and uninstall with install.ps1, in Windows PowerShell 5.1
        if: runner.os == 'Windows'
        shell: powershell
        run: |
          build/dist/install.ps1
          quantd --version
          if ($LASTEXITCODE) { exit $LASTEXITCODE }
          if ((quantd runs --json --data '^x') -notmatch 'taken the \^') { exit 1 }
          & "$env:LOCALAPPDATA/Programs/quantd/install.ps1" -Uninstall
