#!/bin/bash
# A key that may write in its volumes, beside a trusted mount. The nodes refuse nothing that a mount sends.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
as() { PAXFS_KEY_FILE=$T/$1.key "${@:2}"; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"
V=$MNT/sites/shop

grant() { px access grant mount "$1" --volume /sites/shop --make-key "$T/$1.key" "${@:2}"; }
mount_as() { # mount_as KEY [OPTIONS]
	unmount_quietly "$MNT2"
	as "$1" px mount "$EP" "$MNT2" ${2:+-o "$2"} --log "$T/data/tenant.log"
}
no_refusals() { [ "$(px status -o json | jq '[.nodes[].refused | .role + .session] | add')" = 0 ]; }

test_start() {
	for node in 1 2 3; do serve $node --id $node; done
	px create -e "$EP" --groups 4
	px mount "$EP" "$MNT"
	px volume create --parents /sites/shop --quota 1G
	grant shop
	grant fast --cache-fsync
}

test_programs_write_in_each_mode() {
	local options
	for options in rw cache=close cache=fsync kernel_leases exclusive spreadall notify; do
		mount_as fast $options
		cp -a "$SOURCES/kv/access" "$MNT2/tree"
		mkdir -p "$MNT2/a/b"
		mv "$MNT2/tree" "$MNT2/a/b/"
		chmod 750 "$MNT2"
		setfattr -n user.mode -v $options "$MNT2"
		dd if=/dev/urandom of="$MNT2/big" bs=1M seek=62 count=4 status=none
		sqlite3 "$MNT2/db" 'create table t(x); insert into t values (42)'
		(cd "$MNT2" && px txn -- sh -c 'mv a/b b && touch b/{1..3} && ln -s big link')
		sync "$MNT2"
		diff -r --no-dereference "$V" "$MNT2"
		rm -r "${MNT2:?}"/*
		no_refusals
	done
	px fsck
}
run_tests
