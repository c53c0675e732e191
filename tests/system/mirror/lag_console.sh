#!/bin/bash
# The consoles of both sites show the lag in Chromium, also when the follower is dead.
[ "${OWN_NETWORK:-}" = 1 ] || OWN_NETWORK=1 exec unshare -n bash "$0" "$@"
ip link set lo up
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
# shellcheck source=tests/system/lib/browser_lib.sh
. "$(dirname "$0")/../lib/browser_lib.sh"

end_all() {
	browser_stop
	end_sites
}
CLEANUP=end_all

visit_site() { visit "http://$(jq -r '.[0].targets[0]' "$T/$1/data/targets.json")/"; }

test_start() {
	sites_up
	browser_start
	start_follower b --foreground --from "$(endpoints_of a)" --every 1s
	visit_site a
	sees '/sitesourcemirror lag[0-9]/.test(text("#health"))'
	visit_site b
	sees '/sitestandbymirror lag[0-9]/.test(text("#health"))'
	shows '#mounts' ro,cache=strict
}

test_a_dead_follower() {
	local site
	stop_follower KILL
	for site in a b; do
		visit_site $site
		shows '#health' 'behind: see paxfs mirror'
		sees '/mirror lag([5-9]|[0-9]{2}|.*min)/.test(text("#health"))'
	done
}

run_tests
