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
      # An immutable release takes no files once it is published, so it is created with them.
      - run: |
          files=("quantd-${TAG#v}.tgz" install.sh install.ps1 SHA256SUMS)
          if gh release view "$TAG"; then
            gh release upload "$TAG" "${files[@]}" --clobber
          else
            gh release create "$TAG" "${files[@]}" --verify-tag --notes 'See CHANGELOG.md.'
          fi
