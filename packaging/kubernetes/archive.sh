#!/bin/bash
# Writes a container image to standard output, in the format of `docker save`.
#
#   archive.sh NAME:TAG COMMAND LAYER...      COMMAND is a JSON array; each LAYER is a tar file, the lowest first
set -euo pipefail
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
digests=
files=
for layer in "${@:3}"; do
	sum=$(sha256sum <"$layer" | cut -d' ' -f1)
	ln -s "$(realpath "$layer")" "$tmp/$sum.tar"
	digests+=${digests:+, }\"sha256:$sum\"
	files+=${files:+, }\"$sum.tar\"
done
cd "$tmp"
cat >config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux",
 "config": {"Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], "Cmd": $2},
 "rootfs": {"type": "layers", "diff_ids": [$digests]}}
END
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$1\"], \"Layers\": [$files]}]" >manifest.json
tar --dereference --owner 0 --group 0 -c -- *.json *.tar
