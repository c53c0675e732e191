name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the analysers choose their files by the history
          persist-credentials: false

      # Ubuntu denies ordinary users the namespaces that `paxfs txn` needs.
      - name: Prepare the kernel
        run: |
          sudo modprobe -a fuse loop xfs btrfs
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0

      # deps.sh names Debian's packages, and the lints expect Debian's versions.
      #   --privileged   mounts, namespaces and cgroups
      #   --init         reaps the daemons that tests kill
      #   --ipc host     unit tests need more than 64 MiB in /dev/shm
      #   -v /dev:/dev   shows loop devices that are made later
      #   -v /tmp        puts the stores on ext4 instead of overlayfs
      # The copy belongs to root, because git refuses another user's clone.
      - name: Run .ci/run on Debian 12
        run: |
          docker run --rm --privileged --init --ipc host -v /dev:/dev -v /tmp -v "$PWD:/checkout:ro" \
            debian:12 sh -ec '
              apt-get update -q
              apt-get install -qy --no-install-recommends make
              cp -r /checkout /paxfs
              exec /paxfs/.ci/run'
