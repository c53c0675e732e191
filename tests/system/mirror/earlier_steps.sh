#!/bin/bash
# Only the latest step of a standby is public, but a read that is under way goes on.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
OTHER=$T/other

end_steps_test() {
	unmount_quietly "$OTHER"
	end_sites
}
CLEANUP=end_steps_test

as() { setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"; }
new_step() { step >&2 && latest_step; }
# start_reader SCRIPT ARGUMENT: perl runs it as user 1000. Its `pause` lasts until finish_reader.
start_reader() {
	rm -f "$T/said" "$T/go"
	mkfifo "$T/go"
	# shellcheck disable=SC2016 # perl's variables
	as 1000 perl -e '$| = 1; $top = shift; sub pause { print "paused\n"; <STDIN> }
		sub show { open(my $f, "<", shift) or die "$!"; print <$f> }'"$1" "$2" <"$T/go" >"$T/said" &
	READER=$!
	exec 7>"$T/go"
	until_true 30 grep -q paused "$T/said"
}
finish_reader() { echo >&7 && wait "$READER" && grep plan "$T/said"; }

test_start() {
	chmod 755 "$T"
	mkdir "$OTHER"
	sites_up
	mkdir "$A/dir"
	echo plan >"$A/dir/plan"
}
test_no_earlier_step_shows_a_withdrawn_file() {
	local name
	echo secret >"$A/file"
	for _ in daily hourly plain; do step; done
	as 1000 grep secret "$B/latest/file"
	name=$(latest_step)
	chmod 600 "$A/file"
	step
	at b snapshot ls -o json | jq -e '.snapshots | map(.kind) | index("daily") and index("step")'
	for old in "$B"/*; do
		refuses 1 denied as 1000 cat "$old/file"
	done
	grep secret "$B/$name/file"
	as 1000 grep plan "$B/latest/dir/plan"
	at b snapshot publish "$name"
	as 1000 grep secret "$B/$name/file"
}
# An upgrade of the mount forgets the threads that were reading, so only the open directory counts.
test_an_open_directory_keeps_its_access() {
	local name
	name=$(new_step)
	at b mount "$(endpoints_of b)" "$OTHER"
	# shellcheck disable=SC2016 # perl's variables
	start_reader 'opendir(D, "$top/dir") or die; pause; show "$top/dir/plan"' "$OTHER/$name"
	step
	at b mount --upgrade "$OTHER"
	refuses 1 denied as 1001 cat "$OTHER/$name/dir/plan"
	finish_reader
	until_true 10 refuses 1 denied as 1000 cat "$OTHER/$name/dir/plan"
	unmount_quietly "$OTHER"
}
test_a_working_directory_keeps_its_access() {
	local name
	name=$(new_step)
	# shellcheck disable=SC2016 # perl's variables
	start_reader 'chdir $top or die; pause; system("cat dir/plan") == 0 or die' "$B/latest"
	step
	refuses 1 denied as 1000 cat "$B/$name/dir/plan"
	refuses 125 denied as 1000 env -C "$B/$name" true
	finish_reader
}
test_a_copy_by_paths_goes_on() {
	local name
	name=$(new_step)
	# shellcheck disable=SC2016 # perl's variables
	start_reader '-e "$top/dir" or die; pause; show "$top/dir/plan"' "$B/$name"
	step
	finish_reader
}
test_an_export_keeps_an_earlier_step_only_for_open_files() {
	local name
	name=$(new_step)
	at b mount -o export "$(endpoints_of b)" "$OTHER"
	exec 7<"$OTHER/$name/dir/plan"
	step
	[ ! -e "$OTHER/$name" ]
	grep plan <&7
	grep plan "$OTHER/latest/dir/plan"
}
run_tests
