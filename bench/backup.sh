# shellcheck shell=bash
# Sourced by run.sh: the section `backup`, `paxfs backup` beside tar over a mount, and `paxfs restore`.

BACKUP_FILES=${BACKUP_FILES:-20000} # of 4 KiB, 100 in a directory; and as many bytes again in one file

# shellcheck disable=SC2317 # called by backup_time
backup_with_tar() { tar -cf "$T/backup.tar" --format=pax --sparse --acls --xattrs -C "$T/mnt" . && sync "$T/backup.tar"; }

backup_time() { # backup_time FIGURE COMMAND...
	local TIMEFORMAT="$1 %R s"

	{ time "${@:2}" >"$T/backup.log" 2>&1; } 2>>"$OUT/backup.txt" || die "$1: $(tail -n 3 "$T/backup.log")"
}

backup_fill() {
	local i

	for i in $(seq $((BACKUP_FILES / 100))); do
		mkdir -p "$T/tree/$i" && head -c 409600 /dev/urandom | split -b 4096 - "$T/tree/$i/" || return
	done
	head -c $((BACKUP_FILES * 4096)) /dev/urandom >"$T/mnt/big" &&
		find "$T/tree" -mindepth 1 -maxdepth 1 -print0 | xargs -0 -P 16 -n 4 cp -r -t "$T/mnt" &&
		rm -r "$T/tree"
}

section_backup() {
	head_line "backup: $BACKUP_FILES files of 4 KiB, and one of $((BACKUP_FILES / 256)) MiB"
	prepare_mounts || return
	store_up
	: >"$OUT/backup.txt"
	{ "$PAXFS" local up --data "$T/data" --mount "$T/mnt" && backup_fill && # and tar gets an empty cache:
		"$PAXFS" local down --data "$T/data" && "$PAXFS" local up --data "$T/data"; } >"$T/backup.log" 2>&1 ||
		die "cannot fill a store: $(tail -n 1 "$T/backup.log")"
	backup_time backup_full "$PAXFS" backup "$T/backup.full"
	backup_time backup_tar backup_with_tar
	backup_time backup_unchanged "$PAXFS" backup "$T/backup.next" --base "$T/backup.full"
	backup_time backup_restore "$PAXFS" restore "$T"/backup.{full,next} --into restored
	{
		columns "" "tar over the mount" "full backup" "incremental, no change" restore
		printf '| seconds |'
		for figure in tar full unchanged restore; do cell "$OUT/backup.txt" "backup_$figure" backup_tar; done
		echo
	} | tee "$OUT/backup.md"
	rm "$T"/backup.*
	store_down
}
