name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Check the tag
        run: grep -F "define PAXFS_VERSION \"${GITHUB_REF_NAME#v}\"" base/version.h

      # test.yml explains the options of docker.
      - name: Build and test on Debian 12
        run: |
          sudo modprobe fuse
          mkdir "$RUNNER_TEMP/out"
          docker run --rm --privileged --init -v /dev:/dev -v /tmp -v "$PWD:/checkout:ro" -v "$RUNNER_TEMP/out:/out" \
            debian:12 sh -ec '
              cp -r /checkout /paxfs
              cd /paxfs
              sed -i "s/^Types: deb$/& deb-src/" /etc/apt/sources.list.d/debian.sources
              apt-get update -q
              apt-get upgrade -qy # the sources of older versions may be gone
              ./deps.sh full
              make -j"$(nproc)" all helpers csi
              make dist deb deb-csi DIST_DIR=/out DEB_DIR=/out
              tests/system/run.sh busybox | tee /tmp/result
              grep -x "[1-9][0-9]* passed, 0 failed" /tmp/result
              mkdir /tmp/bundled-sources
              cd /tmp/bundled-sources
              tar -xzOf /out/paxfs-*.tar.gz --wildcards "*/licenses/SOURCES" | xargs apt-get source --download-only
              tar -C /tmp -cf /out/bundled-sources.tar bundled-sources'

      - name: Attach the files
        working-directory: ${{ runner.temp }}/out
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- * >../SHA256SUMS
          gh release view "$GITHUB_REF_NAME" >/dev/null ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "CHANGELOG.md says what is new."
          gh release upload "$GITHUB_REF_NAME" --clobber ./* ../SHA256SUMS
