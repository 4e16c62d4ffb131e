# Attaches the package and its install scripts to the release of a tag, once it has passed its test on every platform.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  package:
    uses: ./.github/workflows/package.yml
    with:
      url: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

  attach:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: package
      # This fails if the tag is not the package's version.
      - run: sha256sum "quantd-${TAG#v}.tgz" install.sh install.ps1 > SHA256SUMS
      - run: gh release view "$TAG" || gh release create "$TAG" --verify-tag --notes 'See CHANGELOG.md.'
      - run: gh release upload "$TAG" "quantd-${TAG#v}.tgz" install.sh install.ps1 SHA256SUMS
