# shellcheck shell=bash
# Sourced by run.sh: the section `day`, `npm ci` and `dpkg -x` on each of PEERS. The first run downloads the packages
# to DAY_CACHE. The measurement uses no network, and runs no code of the packages.

DAY_CACHE=${DAY_CACHE:-$BUILD/bench-cache}
DAY_PARTS=${DAY_PARTS:-npm dpkg}
DAY_NPM=(jest@29.7.0 koa@2.15.3) # with what they need, about 300 packages
DAY_DEBS=(bash coreutils curl git libc6-dev make openssh-client perl-base rsync tar)

day_npm() { # day_npm DIR ARGUMENT...
	(cd "$1" && npm "${@:2}" --cache "$DAY_CACHE/npm" --ignore-scripts --no-audit --no-fund --no-update-notifier)
}

# Without addresses in the lock file, `npm ci` would need the registry's lists of versions.
day_download() {
	[ -f "$DAY_CACHE/complete" ] && return 0
	mkdir -p "$DAY_CACHE/project" "$DAY_CACHE/debs" &&
		echo '{"name": "day", "private": true}' >"$DAY_CACHE/project/package.json" &&
		day_npm "$DAY_CACHE/project" install --save-exact --no-omit-lockfile-registry-resolved "${DAY_NPM[@]}" &&
		(cd "$DAY_CACHE/debs" && apt-get download "${DAY_DEBS[@]}") &&
		touch "$DAY_CACHE/complete"
}

# shellcheck disable=SC2317 # called by timed
day_unpack() { # day_unpack DIR
	local deb

	for deb in "$DAY_CACHE"/debs/*.deb; do dpkg -x "$deb" "$1" || return; done
}

day_measure() { # day_measure PEER
	local dir=$PEER_WORK/mnt

	peer_up "$1"
	mkdir "$dir/project"
	cp "$DAY_CACHE"/project/package{,-lock}.json "$dir/project"
	find "$DAY_CACHE"/{npm,debs} -type f -exec cat {} + >/dev/null # into the page cache
	[[ $DAY_PARTS != *npm* ]] || timed "$OUT/day.txt" "$1_npm_ci" day_npm "$dir/project" ci --offline
	[[ $DAY_PARTS != *dpkg* ]] || timed "$OUT/day.txt" "$1_dpkg_x" day_unpack "$dir/root"
	peer_down
}

section_day() {
	local peer packages
	local -a peers

	head_line "day: npm ci and dpkg -x, peers: ${PEERS:?}, rounds: $REPS"
	prepare_mounts || return
	DAY_CACHE=$(realpath -m "$DAY_CACHE")
	if ! day_download >"$T/day.log" 2>&1; then
		skip "cannot download the packages with npm and apt-get: $(tail -n 1 "$T/day.log")"
		return
	fi
	read -ra peers <<<"$PEERS"
	peers_install "${peers[@]}"
	: >"$OUT/day.txt"
	for _ in $(seq "$REPS"); do
		for peer in "${peers[@]}"; do day_measure "$peer"; done
	done
	packages=$(grep -c '"node_modules/' "$DAY_CACHE/project/node_modules/.package-lock.json")
	{
		columns seconds "${peers[@]}"
		row "$OUT/day.txt" npm_ci "npm ci, $packages packages" "${peers[@]}"
		row "$OUT/day.txt" dpkg_x "dpkg -x, ${#DAY_DEBS[@]} packages" "${peers[@]}"
	} | tee "$OUT/day.md"
}
