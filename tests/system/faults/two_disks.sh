#!/bin/bash
# Nodes with --blocks: each disk goes missing, fills and hangs; copies, moves and successors; `setup` and `leave`.
# Node N has its data directory on tmpfs, and its block files on an ext4 at $T/hddN.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
CLEANUP=leave
POOL_MIB=24

unplug_all() {
	local disk
	for disk in "$T"/hdd? "$T/away" "$T/ssd"; do
		fsfreeze -u "$disk/frozen" 2>/dev/null || true
		umount -l "$disk" 2>/dev/null || true
	done
}
leave() {
	unplug_all
	fault_cleanup
}
hard_disk() { # hard_disk DIR MIB
	make_disk 0 "ext4:$2"
	move_mount "$T/data/n0" "$1"
}
move_mount() { mount --mkdir --bind "$1" "$2" && umount -l "$1"; }
start() { LD_PRELOAD=$FAULTIO FAULTIO_CONTROL=$T/n$1.rules serve "$@"; }
begin() {
	unplug_all
	clear_away
	[ -e "$T/pool" ] || head -c "${POOL_MIB}M" /dev/urandom >"$T/pool"
	: >"$T/acked"
}
store_on() { # store_on NODES SSD_MIB HDD_MIB: the last node has two disks of these sizes
	local i
	begin
	NODES=$1
	for i in $(seq $(($1 - 1))); do
		make_disk "$i" tmpfs:8000
		serve "$i" --id "$i"
	done
	make_disk "$1" "tmpfs:$2"
	hard_disk "$T/hdd$1" "$3"
	start "$1" --id "$1" --blocks "$T/hdd$1"
	for i in $(seq "$1"); do at "$i"; done | paste -sd, >"$T/data/endpoints"
	endpoints
	store_create --groups 1
	px balance --off
	faulty_mount
	mkdir "$MNT"/d{0..3}
}
refuses() { exits 1 "$2" px node --data "$T/data/n$1" --listen "$(at "$1")" "${@:3}"; } # refuses NODE PATTERN OPTION...
says() { grep -q -e "$2" "$T/data/n$1.log"; }
finds() { holds health "any(.findings[]; .text | test(\"$1\"))"; }
used_mib() { du -sm "$1" | cut -f1; }
flushed() { "$PROG/replicasame" "$EP" 60 flush; }
console_shows() { curl -sf --noproxy '*' 127.0.0.1:9401/state.json | jq -en "input.view.nodes[0] | $1"; }
take_hard_disk() { ! cat /dev/zero >>"$T/hdd1/ballast"; }
ends_under_writes() {
	head -c 64K "$T/pool" | px put -t 2 again
	gone "$(pid_of n1)"
}
is_sound() { # and no replica has needed a repair
	soon all_serving
	nothing_lost
	px scrub --wait -t 120 -o json | jq -e '.findings == []'
	if grep 'replica is damaged' "$T"/data/n?.log; then return 1; fi
}

test_bad_directories_are_refused() {
	begin
	mount --mkdir -t tmpfs paxfs-test "$T/hdd1"
	refuses 1 'needs a writable ext4 or XFS' --id 1 --blocks "$T/hdd1"
	refuses 1 'outside the data directory' --id 1 --blocks "$T/data/n1/inside"
	refuses 1 'cannot use' --id 1 --blocks "$T/no/such"
	refuses 1 'cannot use.*Not a directory' --id 1 --blocks /dev/null/disk
	hard_disk "$T/hdd2" 100
	refuses 1 'listen' --id 1 --blocks "$T/hdd2" --listen "unix:$T/no/such"
	[ -z "$(find "$T"/hdd? "$T/data" -name 'paxfs-*' -o -name n1)" ]
	serve 1 --id 1
	node_kill 1
	ln -s "$T/hdd2" "$T/data/n1/blocks"
	refuses 1 'name the disk with --blocks'
}
test_both_disks_are_shown() {
	NODE_OPTIONS=(--metrics 127.0.0.1:9401)
	store_on 1 8000 200
	local sizes='.disks | .data.total_bytes == 8000 * 1048576 and .blocks.total_bytes < 200 * 1048576'
	holds status ".nodes[0] | .disk_total_bytes == .disks.blocks.total_bytes and ($sizes)"
	px status | grep -E '^node 1 +7.8G .* 0 +19[0-9.]*M '
	px health
	curl -sf --noproxy '*' 127.0.0.1:9401/metrics | grep -x "paxfs_data_disk_size_bytes $((8000 << 20))"
	soon console_shows "$sizes"
}
test_the_hard_disk_fills() {
	store_on 1 8000 200
	local offered
	offered=$(free_mib "$MNT")
	[ "$offered" -ge 130 ]
	fill_as_offered "$MNT"
	soon finds 'the --blocks disk of node 1 is full'
	says 1 'the --blocks disk is full'
	flushed
	[ "$(used_mib "$T/data/n1/engine")" -le 3 ]
	nothing_lost
	empty
	space_returns "$offered"
	put_many again 32
	take_hard_disk
	node_kill 1
	start 1
	is_sound
	rm "$T/hdd1/ballast"
	writes_again
}
test_df_counts_trimmed_cells_once() {
	store_on 1 8000 300
	df_counts_a_trim_once "$T/hdd1" "$T/n1.rules"
}
test_block_files_cannot_grow() {
	store_on 1 8000 300
	bad_disk 1 "fail=ENOSPC allocate $T/hdd1/* from=1"
	put "$MNT" d0/first 1 || no_space "$T/dd.out"
	soon says 1 'the --blocks disk is full'
	bad_disk 1 "fail=EIO allocate $T/hdd1/* from=1"
	soon ends_under_writes
	tail -n 1 "$T/data/n1.log" | grep 'the --blocks disk: cannot allocate'
	bad_disk 1
	start 1
	is_sound
}
test_the_ssd_fills() {
	store_on 1 350 600
	finds 'the --data disk of node 1 is short of space'
	[ "$(free_mib "$MNT")" -le 100 ]
	put_many large 160 # more than the SSD has
	keep_taking 1
	soon finds 'the --data disk of node 1 is full.*counts as down'
	give_back 1
	writes_again
	is_sound
}
test_nodes_share_the_ssd() {
	begin
	mount --mkdir -t tmpfs -o size=7g paxfs-test "$T/ssd"
	for n in 1 2; do hard_disk "$T/hdd$n" 300; done
	NODE_OPTIONS=(--data "$T/ssd/a" --blocks "$T/hdd1")
	found 1 1
	px health
	join 2 --data "$T/ssd/b" --blocks "$T/hdd2"
	for n in 1 2; do soon finds "the --data disk of node $n is short of space"; done
	holds nodes 'all(.nodes[]; .disk_writable_bytes > 200 * 1048576)'
}
test_a_missing_disk_stops_the_node() {
	store_on 1 8000 200
	put_many first 16
	move_mount "$T/hdd1" "$T/away"
	soon gone "$(pid_of n1)"
	says 1 'the --blocks disk is missing'
	refuses 1 'the --blocks disk is missing'
	refuses 1 'the --blocks disk is missing' --blocks "$T/hdd1"
	rmdir "$T/hdd1" # nothing was written there
	move_mount "$T/data/n1" "$T/ssd"
	refuses 1 'mount its --data disk'
	refuses 1 'mount the --data disk' --id 1 --blocks "$T/away"
	move_mount "$T/ssd" "$T/data/n1"
	start 1 --blocks "$T/away"
	node_kill 1 TERM
	rm "$T/data/n1/blocks"
	refuses 1 'give --blocks'
	refuses 1 'the --blocks disk is missing' --blocks "$T/ssd"
	start 1 --blocks "$T/away"
	bad_disk 1 "fail=EIO sync $T/away/* from=1"
	put "$MNT" d0/last 1
	soon gone "$(pid_of n1)"
	says 1 'the --blocks disk: cannot sync'
	bad_disk 1
	start 1
	is_sound
}
test_a_copy_leaves_the_block_files_alone() {
	store_on 1 8000 200
	node_kill 1 TERM
	cp -a "$T/data/n1" "$T/data/n2"
	start 1
	put_many new 16
	refuses 2 'a copy of this data directory runs'
	node_kill 1 TERM
	for _ in 1 2; do refuses 2 'is an older copy'; done
	echo >"$T/data/n1/engine/BROKEN"
	start 1
	soon says 1 'removed the old engine'
	is_sound
}
test_block_files_move() {
	begin
	new_store 1 ext4:500
	put_many old 24
	for n in 1 2; do
		hard_disk "$T/hdd$n" 200
		node_kill 1
		refuses 1 'has its block files elsewhere' --blocks "$T/hdd$n"
		follow paxfs "s,^paxfs,$PAXFS,"
		start 1 # as a service does
		put_many "new$n" 8
		is_sound
		rm -r "$(find "$T/data/n1" "$T/hdd1" -maxdepth 1 -name '*.moved')"
	done
	node_kill 1
	mount --mkdir -t tmpfs paxfs-test "$T/hdd3"
	refuses 1 'needs a writable ext4 or XFS' --blocks "$T/hdd3"
	cp -a "$T"/hdd2/paxfs-* "$T/hdd1"
	refuses 1 'both .* have block files' --blocks "$T/hdd1"
}
test_a_disk_mounted_on_blocks_counts() {
	begin
	new_store 1 tmpfs:8000
	hard_disk "$T/hdd1" 200
	node_kill 1
	mount --mkdir --bind "$T/hdd1" "$T/data/n1/blocks"
	start 1
	soon holds status '.nodes[0] | .disk_total_bytes == .disks.blocks.total_bytes'
	node_kill 1
	umount "$T/data/n1/blocks"
	refuses 1 'mount their disk'
}
test_the_last_release_follows_the_link() {
	need_release
	begin
	PAXFS=$RELEASE new_store 1 tmpfs:8000 tmpfs:8000 tmpfs:8000
	hard_disk "$T/hdd3" 200
	node_kill 3 TERM
	start 3 --blocks "$T/hdd3"
	lead_all 1
	soon holds nodes '.nodes[2].disk_total_bytes < 200 * 1048576'
	fill "$MNT" # the older leader heeds the hard disk
	[ "$(stored_mib)" -le 160 ]
	node_kill 3
	PAXFS=$RELEASE serve 3
	is_sound
}
test_each_disk_hangs() {
	store_on 3 8000 300
	lead_all 3
	put_many before 8
	mkdir "$T/hdd3/frozen"
	fsfreeze -f "$T/hdd3/frozen"
	put_many during 16
	soon finds 'the --blocks disk of node 3 stalls'
	holds status '.nodes[2].disks | .blocks.stall_seconds >= 5 and .data.stall_seconds < 5'
	says 3 'the --blocks disk stalls'
	nothing_lost
	fsfreeze -u "$T/hdd3/frozen"
	soon says 3 'the --blocks disk answers again'
	bad_disk 3 "delay=8000 sync $T/data/n3/log/* from=1"
	put "$MNT" d0/last 1
	soon finds 'the --data disk of node 3 stalls'
	soon says 3 'the --data disk stalls'
	bad_disk 3
	is_sound
}
# Only large reads: a small one would also hold up the next entry.
test_hung_reads_go_to_another_node() {
	store_on 3 8000 300
	lead_all 3
	head -c 4M "$T/pool" | px put file
	{
		bad_disk 3 "delay=900000 preadv $T/hdd3/* from=1"
		dd iflag=direct bs=1M skip=3 count=1 <&5 >"$T/read" 3>&- & # no signal ends it
	} 5<"$MNT/file"
	soon cmp -n 1M "$T/read" "$T/pool" 0 3M
	wait $!
	says 3 'the --blocks disk stalls'
}
test_a_successor_takes_a_new_hard_disk() {
	store_on 3 8000 300
	put_many old 24
	node_kill 3
	umount "$T/hdd3"
	hard_disk "$T/hdd3" 300
	refuses 3 'the --blocks disk is missing'
	follow touch
	start 3
	soon all_on 1,2,4
	flushed
	[ "$(used_mib "$T/data/n3/engine")" -le 3 ]
	node_kill 3
	rm -r "$T"/data/n3/{replaced,log}
	touch "$T/data/n3/replace"
	start 3 --blocks "$T/hdd3"
	says 3 "$(readlink "$T/data/n3/replaced/blocks") has the block files of an earlier node"
	[ "$(used_mib "$T/data/n3/replaced/blocks/")" -ge 24 ]
	soon all_on 1,2,5
	soon px scrub --wait -t 120
	rm -r "$(readlink "$T/data/n3/replaced/blocks")"
	flushed
	umount "$MNT"
	for n in 1 2; do node_kill $n; done
	px rescue --dead 1,2,3,4 --yes
	faulty_mount
	nothing_lost
}
test_the_block_files_of_a_dead_ssd_go_after_a_scrub() {
	store_on 3 8000 300
	put_many old 24
	node_kill 3
	rm -r "$T"/data/n3/*
	px scrub --wait -t 120 -o json >"$T/json" || true
	jq -en 'input | [.findings[].node] | unique == [3]' "$T/json"
	rm -r "$T"/hdd3/paxfs-*
	invite 3
	start 3 --token-file "$T/token.3" --blocks "$T/hdd3"
	soon all_on 1,2,4
	soon px groups lead 1 4
	nothing_lost
}
test_a_scrub_reads_past_a_journal() { # with data=journal, ext4 ignores O_DIRECT
	local size
	for size in 1M 20K; do # a cell, and a blob
		begin
		mkfs.ext4 -qF -b 4096 -J size=4 "$T/image$size" 600M
		mount --mkdir -o loop,data=journal "$T/image$size" "$T/hdd1"
		NODE_OPTIONS=(--data "$T/hdd1/data" --blocks "$T/hdd1/blocks")
		found 1 1
		head -c $size "$T/pool" | px put file
		flushed
		fsfreeze -f "$T/hdd1" # empties the journal
		fsfreeze -u "$T/hdd1"
		px get file >/dev/null
		perl "$(dirname "$0")/../lib/find_data.pl" flip "$T/pool" 10000 "$T/image$size"
		px scrub --wait -t 60 -o json >"$T/json" || [ $? = 1 ]
		jq -e 'any(.findings[]; .fault == "unreadable")' "$T/json"
		rm "$T/image$size"
	done
}
test_a_slow_repair_counts_as_damage() {
	store_on 3 8000 300
	lead_all 3
	head -c 1M "$T/pool" | px put file
	flushed
	lead_all 1
	flip_data 3 "$T/pool" 500000
	bad_disk 3 "delay=50000 sync $T/hdd3/* k=1" # longer than all tries of a silent member
	exits 0 'node 3 has damaged data on its disk: repaired' px scrub --wait -t 100
	node_kill 3
	exits 1 'groups; 2 copies were not checked' px scrub --wait -t 100
}
test_swapped_and_failing_disks_are_named() {
	begin
	make_disk 0 xfs:320
	move_mount "$T/data/n0" "$T/hdd1"
	hard_disk "$T/hdd2" 100
	NODE_OPTIONS=(--blocks "$T/hdd1")
	found 1 1
	serve 2 --id 2 --blocks "$T/hdd2"
	node_kill 2
	xfs_io -xc shutdown "$T/hdd1"
	soon gone "$(pid_of n1)"
	says 1 'a disk has failed.*Input/output error'
	refuses 1 'disk: cannot open.*Input/output error' --blocks "$T/hdd1"
	umount -l "$T/hdd1"
	move_mount "$T/hdd2" "$T/hdd1"
	touch "$T/data/n1/replace"
	refuses 1 'two disks are swapped'
}
test_an_old_hard_disk_is_scrubbed() {
	store_on 3 8000 300
	put_many early 8
	flushed
	node_kill 3 TERM
	cp -a "$T/data/n3/blocks/" "$T/old-blocks"
	start 3
	lead_all 3
	put_many late 8
	flushed
	lead_all 1
	exits 0 'no scrub has run yet' px scrub --status
	node_kill 3 TERM
	cp -a "$T"/old-blocks/* "$T/data/n3/blocks/"
	start 3 --scrub-rate 64K
	soon finds 'disk of node 3 may be an old copy'
	node_kill 3 # the counts are equal by now
	start 3
	soon says 3 'a scrub has checked the --blocks disk'
	says 3 'this replica is repaired'
	soon holds health 'all(.findings[]; .text | test("old copy") | not)'
	exits 0 'no damage found' px scrub --wait -t 60
}
blobs_below() { [ "$(cat /dev/null "$T/data/n$1"/engine/*.blob | wc -c)" -lt $(($2 << 20)) ]; } # blobs_below NODE MIB
has_spilled() { flushed && ! blobs_below 3 8; }
test_spilled_blocks_move_back() {
	store_on 3 350 200 # only a short disk frees replaced blobs at once
	node_kill 3 TERM
	put_many missed 24
	if cat /dev/zero >"$T/hdd3/ballast"; then return 1; fi
	start 3
	soon has_spilled
	rm "$T/hdd3/ballast"
	soon says 3 'moved [0-9]* blocks'
	soon blobs_below 3 1
	node_kill 3
	start 3
	is_sound
}
test_a_refused_block_has_not_moved() {
	store_on 1 8000 200
	bad_disk 1 "fail=ENOSPC write $T/hdd1/paxfs-*/[0-9]* from=1"
	head -c 256K "$T/pool" | px put file
	flushed
	node_kill 1 TERM
	: >"$T/data/n1.log"
	start 1
	soon says 1 'the --blocks disk is full'
	bad_disk 1
	soon says 1 'moved 8 blocks'
	flushed
	[ "$(grep -c 'moved [0-9]* blocks' "$T/data/n1.log")" = 1 ]
	perl "$(dirname "$0")/../lib/find_data.pl" flip "$T/pool" 10000 "$T"/hdd1/paxfs-*/0
}
test_a_repair_uses_the_ssd_last() {
	store_on 3 8000 170
	put_many old 88
	flushed
	node_kill 3 TERM
	for f in "$T"/data/n3/engine/MANIFEST-*; do printf XXXX | dd of="$f" bs=1 seek=20 conv=notrunc; done
	start 3
	soon says 3 'group=1: this replica is repaired'
	says 3 'the repair needs the space of the old engine'
	blobs_below 3 1
	exits 0 'no damage found' px scrub --wait -t 60
}
test_a_relocation_resumes() {
	local relocate=(px relocate --data "$T/data/n1" --blocks "$T/hdd2")
	store_on 1 8000 300
	put_many old 88
	hard_disk "$T/hdd2" 200
	exits 2 'give --data and --blocks' px relocate
	exits 1 'stop the node first' "${relocate[@]}"
	node_kill 1 TERM
	fallocate -l "$(($(free_mib "$T/hdd2") - 70))M" "$T/hdd2/ballast" # one file fits
	exits 1 'No space left.*keeps its old files' "${relocate[@]}"
	rm "$T/hdd2/ballast"
	for f in "$T"/hdd2/*.part; do mv "$f" "${f%.part}"; done # as after a kill before the exchange
	"${relocate[@]}" -o json >"$T/json"
	jq -e '.copied_bytes < 64 * 1048576' "$T/json"
	diff -r "$(jq -r .old_files "$T/json")" "$T"/hdd2/paxfs-*
	"${relocate[@]}" -o json | jq -en 'input.copied_bytes == 0'
	mv "$T"/hdd1/paxfs-*.moved "$(echo "$T"/hdd1/paxfs-* | sed 's/moved$/part/')"
	start 1
	empty
	put_many new 8 # the files in .part are out of date now
	node_kill 1 TERM
	px relocate --data "$T/data/n1" --blocks "$T/hdd1"
	diff "$T"/hdd?/paxfs-*/0
	umount "$T/hdd2"
	start 1
	is_sound
}

# ---- services, with a systemctl that only runs the unit's command ----

machine() { # machine COMMAND: with its own /etc, /run, /var/lib and /srv
	nsenter -m -t "$(pid_of machine)" env -u PAXFS_ENDPOINTS PATH="/srv/bin:$PATH" timeout 120 bash -ec "$1" 3>&-
}
machine_start() {
	mkdir -p "$T"/ssd/{upper,work,srv/{bin,hdd}}
	cp "$PAXFS" "$T/ssd/srv/bin/paxfs"
	install /dev/stdin "$T/ssd/srv/bin/systemctl" <<-END
		#!/bin/bash
		runs() { ! flock -n /srv/data/LOCK true; }
		case \$2 in
		start)
			runs && exit
			setpriv --reuid paxfs sh -c "exec \$(sed -n 's/^ExecStart=//p' /etc/systemd/system/\$3.d/setup.conf | xargs)" \\
				</dev/null >>$T/data/service.log 2>&1 &
			echo \$! >$T/pid.service
			until paxfs status -e $(at 0); do kill -0 \$! || exit; done >/dev/null 2>&1 ;;
		stop) ! runs || { kill \$(<$T/pid.service) && flock /srv/data/LOCK true; } ;;
		is-*) false ;;
		esac
	END
	unshare -m bash -ec "umount -acl -t fuse.paxfs,fuse.paxfs.subdir # copies would keep other tests waiting
		mount -t overlay -o lowerdir=/etc,upperdir=$T/ssd/upper,workdir=$T/ssd/work etc /etc
		mount --bind $T/ssd/srv /srv; mount --bind $T/hdd1 /srv/hdd
		for dir in /run /var/lib /etc/systemd/system /etc/paxfs; do mount --mkdir -t tmpfs -o mode=755 paxfs-test \$dir; done
		mkdir -p /run/systemd/system
		id paxfs || echo paxfs:x:64123:64123::/:/bin/false >>/etc/passwd
		touch /srv/ready; exec sleep infinity" 3>&- &
	remember machine $!
	until_true 20 test -e "$T/ssd/srv/ready"
}
test_setup_and_leave() {
	local setup="paxfs setup --listen 127.0.0.1 --data /srv/data" leave='paxfs leave --data /srv/data --delete-data'
	begin
	mount --mkdir -t tmpfs paxfs-test "$T/ssd"
	hard_disk "$T/hdd1" 200
	machine_start
	exits 2 'must not contain each other' machine "$setup --blocks /srv"
	exits 2 'blocks must have no blank' machine "$setup --blocks '/srv/a b'"
	exits 1 'not an empty directory' machine "$setup --blocks /srv/bin"
	exits 1 'ext4 or XFS.*removed /srv/memory again removed /srv/data again' machine "$setup --blocks /srv/memory"
	for more in '--blocks /srv/hdd' ''; do machine "$setup $more -o json" | jq -en 'input.blocks == "/srv/hdd"'; done
	exits 1 'has other settings' machine "$setup --blocks /srv/other"
	machine 'cd /etc/systemd/system/*.d; grep -x RequiresMountsFor=/srv/hdd *; grep -x ReadWritePaths=-/srv/hdd *'
	machine "cp -a /srv/data/blocks.starts /srv/first.starts; systemctl -q stop paxfs-node@7400.service; $setup"
	machine "paxfs put -e $(at 0) file <$T/pool"
	[ "$(used_mib "$T/hdd1")" -ge $POOL_MIB ]
	machine 'systemctl -q stop paxfs-node@7400.service; mkdir /srv/hdd/new'
	exits 1 'chown [0-9]* /srv/hdd/new' machine 'paxfs relocate -d /srv/data --blocks /srv/hdd/new'
	for disk in /srv/hdd/new /srv/hdd; do
		machine "chown paxfs $disk; paxfs relocate -d /srv/data --blocks $disk"
		[ "$(machine 'grep -ho "/srv/hdd.*" /etc/systemd/system/*.d/*' | xargs)" = "$disk $disk $disk" ]
	done
	machine "rm -r /srv/hdd/{new,*.moved}; $setup; paxfs get -e $(at 0) file | cmp - $T/pool"
	exits 1 'first use --force without --delete-data' machine "$leave"
	exits 0 'kept /srv/hdd' machine 'paxfs leave --force'
	machine "$setup --blocks /srv/hdd; paxfs get -e $(at 0) file | cmp - $T/pool"
	machine 'paxfs leave --force; touch /srv/data/paxfs-left'
	exits 1 'chown [0-9]* /srv/bin/. *$' machine 'paxfs node --data /srv/data --listen 127.0.0.1 --blocks /srv/bin'
	machine 'cp -a /srv/data /srv/copy; cp -a /srv/first.starts /srv/copy/blocks.starts'
	exits 0 'a newer copy' machine 'paxfs leave --data /srv/copy --delete-data'
	[ "$(used_mib "$T/hdd1")" -ge $POOL_MIB ]
	exits 1 'mount their disk' machine "umount /srv/hdd; $leave"
	machine "mount --bind $T/hdd1 /srv/hdd; $leave"
	[ "$(ls -A "$T/hdd1")" = lost+found ]
}
run_tests
