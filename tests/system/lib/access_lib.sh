# shellcheck shell=bash
# Sourced first by the tests of access control.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/elastic_lib.sh"

forward() { # forward FROM TO [PREFIX...]: until `end forward`; see $T/forwarded
	: >"$T/forwarded"
	"${@:3}" perl - "$1" "$2" <"$SOURCES/tests/system/lib/forward.pl" >"$T/forwarded" 2>&1 3>&- &
	remember forward $!
	until_true 10 grep -q ready "$T/forwarded"
}
end() { # end NAME...: remembered processes
	local name
	for name in "$@"; do
		kill -KILL "$(pid_of "$name")"
		until_true 20 gone "$(pid_of "$name")"
		rm "$T/pid.$name"
	done
}
never() { if "$@"; then die "true: $*"; fi; }
