#!/bin/bash
# After another mount's chown, the former owner changes nothing through an open descriptor, even if
# /proc does not show the mount who calls.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

end_owner_test() {
	unmount_quietly "$MNT2"
	cleanup
}
CLEANUP=end_owner_test

mount_blind() { # mount_blind boxed|idmap
	local wrap=(unshare -pf --kill-child=TERM) options=rw
	[ "$1" = boxed ] || wrap=() options=idmap
	unmount_quietly "$MNT2"
	"${wrap[@]}" "$PAXFS" mount -f "$(store_endpoints)" "$MNT2" -o "$options" >>"$T/data/blind.log" 2>&1 3>&- &
	until_true 60 mountpoint -q "$MNT2"
}
# across NAME CALL OWNER [SETPRIV_OPTION...]: user 1000 opens NAME, and $MNT gives it to OWNER.
# It opens `log` only for writing. Then the user makes CALL twice. Prints both errors.
across() {
	local pid
	chown 1000:1000 "$MNT/$1"
	chmod 755 "$MNT/$1"
	rm -f "$T/said" "$T/go"
	mkfifo "$T/go"
	# shellcheck disable=SC2016 # perl's variables
	setpriv --reuid 1000 --regid 1000 --clear-groups "${@:4}" perl -MErrno -e '$| = 1;
		open(F, $ARGV[0] =~ /log$/ ? ">>" : "<", $ARGV[0]) or die; print "open\n"; <STDIN>;
		print join(" ", map { eval($ARGV[1]) ? "ok" : (grep { $!{$_} } keys %!)[0] } 1, 2), "\n"' \
		"$MNT2/$1" "$2" <"$T/go" >"$T/said" &
	pid=$!
	exec 7>"$T/go"
	until_true 30 grep -q open "$T/said"
	chown "$3" "$MNT/$1"
	echo >&7
	wait $pid
	tail -n 1 "$T/said"
}
expect() { # expect PATTERN ARGUMENT...: of `across`
	local said
	said=$(across "${@:2}")
	[[ $said =~ ^$1$ ]] || die "$3 of $2: $said"
}
CHMOD='chmod 0777, \*F'

check_callers() {
	local name call
	for name in log file dir .; do
		for call in "$CHMOD" 'utime 1, 1, \*F' 'chown -1, 1000, \*F'; do
			expect 'E(STALE|PERM) E(STALE|PERM)' $name "$call" 2000:2000
			[ "$(stat -c '%a %g' "$MNT/$name")" = '755 2000' ]
			[ "$(stat -c %Y "$MNT/$name")" != 1 ]
		done
		expect 'ok ok' $name "$CHMOD" 1000:2000
	done
	expect '(ESTALE|EPERM) EPERM' file "$CHMOD" 2000
	expect '(ESTALE|ok) ok' file "$CHMOD" 2000 --inh-caps +fowner --ambient-caps +fowner
	for name in file dir .; do
		setpriv --reuid 1001 --regid 1001 --clear-groups --inh-caps +fowner --ambient-caps +fowner \
			chmod 751 "$MNT2/$name"
	done
}

test_start() {
	chmod 755 "$T"
	mkdir "$MNT2"
	store_up 1 1
	touch "$MNT/file" "$MNT/log"
	mkdir "$MNT/dir"
}
test_callers_outside_the_pid_namespace() {
	mount_blind boxed
	check_callers
}
test_a_mount_with_idmap() {
	linux_is_at_least 6.12 || { skip 'id-mapped mounts need Linux 6.12' && return; }
	mount_blind idmap
	check_callers
}
run_tests
