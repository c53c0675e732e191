#!/bin/bash
# The console in Chromium, against a real store. SHOTS=directory keeps pictures of it.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"
# shellcheck source=tests/system/lib/browser_lib.sh
. "$(dirname "$0")/../lib/browser_lib.sh"

LABEL='rack="><img/src=x/onerror=alert(1)>&amp;'
MNT=$T/'secret<svg>"&lt;'
FILE="secret<script>alert(2)<img src=x>$(printf 'w%.0s' {1..90})"
NODE_OPTIONS=(--move-rate 64K)

port() { echo "127.0.0.1:$((9400 + $1))"; } # of node N; 0: of the mount
state() { http "http://$(port "$1")/state.json" | jq -en "input | $2"; } # state N JQ_CONDITION
inside() { # inside CHECK: of console_checks.js
	local failing
	failing=$(js "($(cat "$SOURCES/tests/system/monitoring/console_checks.js")).$1().map(e => e.outerHTML.slice(0, 90))")
	[ "$failing" = '[]' ] || die "$1: $failing"
}
looks_right() { # looks_right NAME
	screen 360 dark
	inside overflow
	inside contrast
	picture "$1-phone"
	screen 1280 light
	inside overflow
	inside contrast
	picture "$1"
}
focus_on() { sees 'document.activeElement.id === arg[0]' "$1"; }
sockets() { find "/proc/$(pid_of n3)/fd" -lname 'socket:*' -printf '%l\n' | sort; }

test_start() {
	serve 1 --id 1 --metrics "$(port 1)"
	serve 2 --id 2 --label "$LABEL"
	serve 3 --id 3 --metrics "$(port 3)"
	browser_start
	screen 1280 light
	visit "http://$(port 1)/"
	shows '#summary' 'belongs to no store yet'
	echo "$(at 1),$(at 2),$(at 3)" >"$T/data/endpoints"
	endpoints
	px init --endpoints "$EP" --groups 4
	px balance --off
	mkdir "$MNT"
	px mount "$EP" "$MNT" -o "metrics=$(port 0)"
	head -c 4M /dev/urandom >"$MNT/large"
}

test_content() {
	local group leader
	endpoints
	shows '#health' 'nodes up3 of 3groups led5 of 5'
	for group in 0 1 2 3 4; do
		leader=$(leader_of $group)
		sees "all('#node-$leader .leads').some(chip => chip.textContent === '$group')"
	done
	sees 'all("#nodes .chip.leads").length === 5 && all("#nodes .chip.follows").length === 10'
	sees '/disk [0-9]+.% full · [0-9.,]+.[MGT]iB writable/.test(text("#node-1"))'
	state 1 ".view.nodes[0].disk_full_percent - $(px nodes -o json | jq '.nodes[0].disk_full_percent') | fabs <= 1"
	sees 'one("#node-1 meter").value > 0'
	shows '#node-2' "Node 2 · $HOSTNAME"
	sees '/free space[0-9.,]+.[MGT]iB of [1-9]/.test(text("#health"))'
	soon agrees_with_df
	px volume create tight --inodes 1
	shows '#volumes .badge' full
	px volume rm tight
	shows '#health' 'snapshotsnone'
	px snapshot create first
	sees '/snapshots1 · .*newest snapshot(now|[0-9])/.test(text("#health"))'
	shows '#health' 'last scrubnone yet'
	px scrub --wait
	sees '/last scrub(now|.* ago)/.test(text("#health"))'
	shows '#balancer' 'off, except for repairs'
	shows '#mounts tbody' rw,cache=strict
	js 'one("#mounts tbody button").click()'
	sees '/cached inodes[1-9]/.test(text("#mounts"))'
	sees 'one("#chart-write .line0").getAttribute("d") && one("#chart-sync .line1").getAttribute("d")'
	inside axes
	http "http://$(port 1)/history.json?node=2" | jq -en 'input.series.sync.count | add > 0' # it has no port
	soon agrees_with_health
}
agrees_with_df() {
	local total free
	read -r total free < <(df -B1 --output=size,avail "$MNT" | tail -n 1)
	state 1 ".view | all(.total_bytes / $total, .free_bytes / $free; . - 1 | fabs < 0.02)"
}
agrees_with_health() { # but for the figures of a backlog, which change between the two looks
	{ js 'text("#summary")'; px health -o json | jq '.summary + "."' || true; } | jq -es '
		map(ascii_downcase | gsub("`"; "") | sub("[^ ]+ left to copy[^;]*"; "backlog")) | length == 2 and .[0] == .[1]'
}

has_moved() { # has_moved N read|written: the large file, and only one copy of it
	http "http://$(port "$1")/history.json" | jq -en "input.bytes.$2 | add / 1048576 | ., (. >= 4 and . < 8)"
}
test_throughput_and_backup() {
	endpoints
	soon has_moved 0 written
	soon has_moved 1 written
	never has_moved 1 read
	shows '#health' 'last backupnone yet'
	px backup "$T/backup.tar"
	sees '/last backup(now|[0-9.]+.(s|min) ago)/.test(text("#health"))'
	soon has_moved 1 read
	sees '/^Throughputread.*written.*00.KiB.s/.test(text("#history figure"))'
	sees 'one("#chart-throughput .line1").getAttribute("d").includes("L")'
}

test_volumes() {
	endpoints
	mkdir "$MNT/home"
	px volume create $'home/secret<img>\xff' --quota 4M
	px volume create plain
	head -c 1M /dev/urandom >"$MNT"/$'home/secret<img>\xff/file'
	shows '#volumes li' '/home/secret<img>\xff25 %'
	shows '#volumes' '/plainno quota'
	shows '#volumes' '0 of 2 near a quota'
	sees 'all("section").map(e => e.id).join() === "health,map,history,mounts,slow,volumes,shards,balancer"'
}

test_keyboard() {
	press Tab Tab
	focus_on pause
	[ "$(js '!one("#health summary")')" = true ] || press Tab
	press Tab Right Enter
	shows '#detail' "$(at 2)"
	shows '#history h2' 'of node 2'
	sees "text('#source') !== $(js 'text("#source")')"
	focus_on node-2
	sees 'getComputedStyle(document.activeElement).outlineStyle === "solid"'
	press Tab End Enter
	shows '#detail' 'Group 4'
	sees 'all("#nodes .chosen").length === 3'
	press Escape Tab Tab Enter Tab Left
	focus_on chart-throughput
	sees '!one("#detail") && one("#chart-sync").ariaValueNow === "358"'
}

test_frozen_nodes_and_hostile_names() {
	local call
	node_kill 2 STOP
	node_kill 3 STOP
	mkdir "$MNT/$FILE"$'\xe2\x80\xae' &
	call=$!
	shows '#health' 'CriticalNo majority'
	shows '#health' 'last backupunknown'
	shows '#node-3' '× down'
	shows '#node-3' "$HOSTNAME"
	shows '#volumes' /home/secret
	shows '#slow' "/$FILE"
	shows '#slow .badge' running
	shows '#node-2' "$LABEL"
	shows '#mounts' "$MNT"
	sees '!one("main img, main script, #mounts svg") && !text("main").includes("\u202e") && !text("#stale")'
	soon state 1 '.age_ms > 2000' # the view before: this request has not waited for its round
	soon state 0 '.view.health.status != "ok" and .view.slow[0].running'
	looks_right frozen
	node_kill 2 CONT
	node_kill 3 CONT
	wait $call
	shows '#health' 'nodes up3 of 3groups led5 of 5'
}

test_viewers_share_a_round() {
	local begin rounds
	sockets >"$T/before"
	begin=$(now_ms)
	rounds=$(http "http://$(port 3)/state.json?[1-20]" | jq -c .view | uniq | wc -l) # each has other ages
	((rounds >= 1 && rounds <= 1 + ($(now_ms) - begin) / 2000))
	sockets | comm -13 "$T/before" - >"$T/opened"
}

test_no_names_for_others() {
	local n
	for n in 0 1; do
		state $n '.view | all(.mounts, .slow; tostring | contains("secret"))'
		setpriv --reuid 4711 --regid 4711 --clear-groups \
			curl -sf --noproxy '*' "http://$(port $n)/state.json" >"$T/theirs"
		jq -e '.view | (.mounts | length) == 1 and (.slow | length) > 0' "$T/theirs"
		never grep secret "$T/theirs"
	done
	visit http://other.test:9401/
	shows '#gaps' 'Names are hidden'
	shows '#volumes' '25 %'
	sees 'text("#mounts").includes("Session") && !/secret|undefined|NaN/.test(text("main"))'
}

test_a_mount_shows_itself() {
	visit "http://$(port 0)/"
	shows '#mounts' "This mount$HOSTNAME:${MNT}moderw,cache=strict"
	shows '#slow' "/$FILE"
	sees '!one("#map") && one("#chart-call .line0").getAttribute("d")'
	picture mount
}

has_hung_up() { (($(sockets | comm -23 "$T/opened" - | wc -l) >= 4)); } # three nodes, and its own other end
test_no_viewer_no_questions() { soon has_hung_up; }

test_shards() {
	local shard group
	endpoints
	visit "http://$(port 1)/"
	shows '#shards' '16 shards · 0 moving'
	read -r shard group < <(px where -o json "$MNT/large" | jq -r '"\(.shard_id) \(.group % 4 + 1)"')
	px shards move "$shard" "$group"
	shows '#shards li' "Moves to group $group"
	shows '#moves' "Shard $shard moves to group $group"
	sees 'all("#shards .bar").length === 32 && all("#shards .bar.leaves").length === 2 && one("#shards progress")'
	looks_right shards
	px shards move "$shard" "$(px where -o json "$MNT/large" | jq .group)" --wait
}

test_a_move() {
	endpoints
	visit "http://$(port 1)/"
	join 4
	px nodes drain 3
	shows '#node-3' draining
	shows '#node-4 .learns' +
	shows '#moves' 'moves to 1,2,4'
	shows '#decisions' 'Node 3 is draining'
	picture move
}

test_new_groups_keep_the_last_scrub() {
	endpoints
	px groups add 2
	sees '/last scrub(now|.* ago) · 2 groups not yet/.test(text("#health"))'
}

test_a_frozen_node_is_described_as_by_health() {
	endpoints
	freeze "$(pid_of n2)"
	shows '#node-2' 'Accepts connections, but does not answer'
	kill -CONT "$(pid_of n2)"
	soon all_serving
}

test_a_killed_node_of_a_closed_store() {
	endpoints
	px access close --yes
	px volume create closed
	shows '#volumes' /closed
	node_kill 2
	shows '#node-2' 'Connection refused'
	shows '#health' 'nodes up3 of 4'
	shows '#node-2' '× down'
	soon agrees_with_health
	shows '#gaps' 'do not answer: 2'
	picture killed
}

test_a_node_with_two_disks() {
	inside addDisks
	sees '/--data disk: 64.*--blocks disk: 4.*stalls for 9/.test(text("#node-1"))'
	js 'one("#node-1").click()'
	sees 'all("dt").some(e => e.textContent === "--blocks disk")'
	looks_right two-disks
	js 'one("#node-1").click()'
}

lists_mounts() { # lists_mounts PATTERN: for the numbers of all rows, joined by commas
	sees 'all("#mounts tbody tr").map(e => e.id.replace("mount-", "")).join().match(arg[0])' "^$1\$"
}
test_two_hundred_mounts() {
	inside addMounts
	shows '#mounts-count' '200 mounts · 4 silent'
	lists_mounts '50,100,150,200,1,2,3(,[0-9]+){193}'
	looks_right mounts
	js 'one("#sort-mode").click()'
	lists_mounts '4,16,28,.*,195,198'
	js 'one("#sort-written").focus()'
	press Enter
	lists_mounts '199,198,.*,1,50,100,150,200'
	shows '[aria-sort=descending]' Written
	press Enter Tab Down Enter
	sees "text('#source') !== $(js 'text("#source")')"
	lists_mounts '1,2,detail,3,.*,199,50,100,150,200'
	shows '#mount-detail' session2
	looks_right mounts-sorted
	press End Escape
	sees 'one("#mount-200 :focus") && one(".scroller").scrollTop > 0 && one("#mounts").offsetHeight < innerHeight'
	js 'one("#mounts-filter").focus()'
	press B 1 9 ' ' f s
	lists_mounts 191,194,197
	shows '#mounts-count' '3 of 200 mounts'
	press '('
	shows '#mounts' 'No mount matches'
}

test_a_hundred_nodes() {
	js 'one("#node-3").focus()'
	inside enlarge
	sees 'all(".node").length === 100 && all(".node").slice(0, 3).map(e => e.id).join() === "node-17,node-42,node-100"'
	focus_on node-3
	looks_right hundred
}

test_no_errors_and_no_foreign_requests() {
	drive se/log '{"type": "browser"}' | jq -en 'input | ., length == 0'
	drive se/log '{"type": "performance"}' | jq -en '[input[].message | fromjson.message.params.request |
		select(.url // "" | test("^(http|ws)")) | "\(.method) \(.url)"] | unique |
		., (length > 10 and all(test("^GET http://(127.0.0.1|other.test):940[01]/")))'
}

test_the_policy_forbids_markup() {
	js 'one("main").innerHTML = "<b>"' 2>&1 | grep TrustedHTML
	js 'document.body.setAttribute("style", "opacity: 0")'
	sees 'getComputedStyle(document.body).opacity === "1"'
}

test_stale() {
	visit "http://$(port 1)/"
	press Tab Tab Enter
	shows '#stale' Paused
	press Enter
	sees '!text("#stale")'
	node_kill 1 TERM
	shows '#stale' "Stale: $(port 1) does not answer"
	shows '#health' 'Last known'
	picture stale
	serve 1 --metrics "$(port 1)"
	sees '!text("#stale")'
}

run_tests
