#!/bin/bash
# disks_parts.sh PREFIX FILE: appends the figures of the section `disks` to FILE. The parts use the stores of the
# system tests, and run as their cases do. A part fails if it cannot measure, never for a bad figure.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../tests/system/lib/space_lib.sh"

PREFIX=$1 FIGURES=$2
DISKS_MIB=${DISKS_MIB:-32}
POOL_MIB=$((4 * DISKS_MIB + FILE_MIB))
HDD=$T/data/n0
SEED=1

figure() { # figure NAME UNIT FORMULA
	awk "BEGIN { printf \"%s %.4g %s\\n\", \"${PREFIX}_$1\", $3, \"$2\" }" >>"$FIGURES"
	note "$(tail -n 1 "$FIGURES")"
}
device_of() { echo "/sys/dev/block/$(mountpoint -d "$1")"; }

# ---- space ----

try_to_replace() { { soon px nodes replace 3 && soon all_on 1,2,4; } || note "the replacement was refused, or did not end"; }
test_replace() {
	swap_a_full_disk 1
	beside_a_writer try_to_replace
	figure replace copies "$(px groups -o json | jq '[.groups[].members - [3] | length] | min')"
	nothing_lost
}

share() { # share FIGURE
	fill_with flat
	figure "$1" %_of_df "$PERCENT"
}
test_equal() {
	new_store 16 ext4:420{,,,,,}
	share equal
}
test_unequal() {
	new_store 16 ext4:{380,380,420,420,500,500}
	px balance --on
	share unequal
}
test_grown() {
	grown_store
	share grown
}

knows_its_disk_is_shared() { ! offers 500; }
pool() { # pool TYPE COMMAND...: three nodes share a disk. The command makes a directory for each
	local i
	clear_away
	make_disk 0 "$1:1500"
	for i in 1 2 3; do
		"${@:2}" "$T/data/n0/$i"
		mount --mkdir --bind "$T/data/n0/$i" "$T/data/n$i"
	done
	start_store 3 2
	soon knows_its_disk_is_shared
	share "pool_$1"
}
test_pool() {
	pool ext4 mkdir
	pool btrfs btrfs subvolume create
}

# ---- a hard disk ----

busy_us() { cut -d' ' -f"$1" "$HDD.times"; } # busy_us 1|2: with reads, with writes
flush() { "$PROG/replicasame" "$EP" 60 flush && sync -f "$HDD"; }

hard_store() {
	clear_away
	make_disk 0 "hdd:$((2000 + 16 * DISKS_MIB))"
	make_disk 1 tmpfs:8000
	if px node --help | grep -e --blocks; then
		NODE_OPTIONS=(--blocks "$HDD")
	else
		serve 1 --id 1
		node_kill 1 TERM
		mount --mkdir --bind "$HDD" "$T/data/n1/blocks"
	fi
	start_store 1 4
	put "$MNT" d0/first 2
	flush
}

write_in_turns() { # write_in_turns MIB FILE...: the start of the pool to each, in calls of 128 KiB
	perl -e 'my $calls = 8 * shift; my @files = map { open(my $f, ">", $_) or die "$_: $!\n"; $f } @ARGV;
		while ($calls-- && sysread(STDIN, my $data, 1 << 17)) { syswrite($_, $data) == 1 << 17 or die "$!\n" for @files }
	' "$@" <"$T/pool"
	flush
}
write_rate() { # write_rate FIGURE FILE
	local before mib=$((4 * DISKS_MIB))
	before=$(busy_us 2)
	write_in_turns $mib "$2"
	figure "$1" MiB/s "$mib * 1e6 / ($(busy_us 2) - $before)"
}
test_write() {
	hard_store
	write_rate write "$MNT/d0/file"
	figure write_left_on_ssd % "$(du -sk "$T/data/n1/engine" | cut -f1) / 1024 / (4 * $DISKS_MIB) * 100"
	write_rate write_ext4 "$HDD/file"
}

read_cold() { # read_cold FIGURE FILE MIB
	local before
	find "$2" "$HDD" -type f -exec dd if={} iflag=nocache count=0 status=none \;
	before=$(busy_us 1)
	cmp -n "$3M" "$2" "$T/pool"
	figure "$1" MB/s "$3 * 1048576 / ($(busy_us 1) - $before)"
}
read_rates() ( # read_rates FIGURE FILE MIB
	setting=$(device_of "$HDD")/queue/read_ahead_kb
	old=$(<"$setting")
	trap 'echo "$old" >"$setting"' EXIT # the loop device outlives its disk
	for kib in 128 2560; do
		echo $kib >"$setting"
		node_kill 1 TERM # open files keep their read-ahead
		serve 1 --id 1
		soon all_serving
		read_cold "$1_ahead_$kib" "$2" "$3"
	done
)
test_beside() {
	hard_store
	write_in_turns "$DISKS_MIB" "$MNT"/d0/{1..4}
	read_rates beside "$MNT/d0/2" "$DISKS_MIB"
}
test_aged() {
	local round i files=$((8 * DISKS_MIB))
	hard_store
	for round in 1 2; do
		for i in $(seq $files); do
			[ -e "$MNT/d0/$i" ] ||
				dd if="$T/pool" of="$MNT/d0/$i" bs=$(((128 + RANDOM % 128) << RANDOM % 4))K count=1 status=none
		done
		for i in $(seq $files); do [ $((RANDOM % 3)) != $round ] || rm "$MNT/d0/$i"; done
		pass_seconds 12 # an idle node frees deleted data, and then returns its space
	done
	write_in_turns $((2 * DISKS_MIB)) "$MNT/d0/file"
	read_rates aged "$MNT/d0/file" $((2 * DISKS_MIB))
}

# ---- rest ----

written_kib() { awk '{ print $7 / 2 }' "$(device_of "$T/data/n1")/stat"; }
test_rest() {
	local before
	new_store 16 ext4:600{,,}
	pass_seconds 45 # ext4 writes its own records back
	sync -f "$T/data/n1"
	before=$(written_kib)
	pass_seconds 40
	figure rest KiB "$(written_kib) - $before"
}

run_tests
