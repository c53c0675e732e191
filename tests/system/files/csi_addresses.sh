#!/bin/bash
# The Kubernetes driver finds a store whose servers have left the addresses in its key file.
# shellcheck source=tests/system/lib/csi_lib.sh
. "$(dirname "$0")/../lib/csi_lib.sh"

SOCKET=$K/plugins_registry/csi.sock
BOOKS=$K/plugins/paxfs.csi

new_driver() ( # it has only the machine's memory
	unset PAXFS_CACHE_DIR
	driver_start "$@"
)
end_driver() { kill "$(<"$T/csi-node.pid")" && until_true 60 gone "$(<"$T/csi-node.pid")"; }
remembers() { grep -rqF --include 'servers-????????' "$1" "$BOOKS"; }
outdated() { awk 'NR == 2 { $2 += '"$1"'; $3 = "127.0.0.1:0" } 1' "$T"/book; } # outdated VERSION_STEP

test_an_idle_driver_notes_the_servers() {
	DOOR=closed store_up 1 2
	mkdir "$K"/{plugins_registry,plugins} "$T/shared"
	anchor_start
	new_driver
	until_true 90 remembers "$(store_endpoints)"
	cp "$BOOKS"/servers-???????? "$T/book"
	publish a / one
	(umask 077 && sed "s/$(store_endpoints)/127.0.0.1:0/" "$(mount_key)" >"$T/old.key")
	grep -q 127.0.0.1:0 "$T/old.key"
}

test_a_mount_outlasts_a_restart() {
	end_driver
	outdated 0 >"$T/shared/$(ls "$BOOKS")"
	new_driver --key-file "$T/old.key" --shared-addresses "$T/shared"
	mkdir "$K/pods/one/lives"
	unpublish / one
	unstage a /
}

test_a_new_machine_learns_from_the_controller() {
	end_driver
	cp "$T/book" "$T"/shared/*
	rm -r "$BOOKS"
	new_driver --key-file "$T/old.key" --shared-addresses "$T/shared"
	stage a /lives
	unstage a /lives
	outdated 1000 | tee "$T"/shared/*
	until_true 60 remembers 127.0.0.1:0
}
run_tests
