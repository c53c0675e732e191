#!/bin/bash
# `paxfs bundle` of a closed store. Names, contents and secrets are canaries, which the archive must lack in any
# encoding. Node 1 also mounts, so that a mount's log lines reach the archive.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
MNT=$T/CanaryMountOne
MNT2=$T/CanaryMountTwo
mkdir "$MNT" "$MNT2" "$T/here"
cd "$T/here" || exit

start() { LD_PRELOAD=$FAULTIO FAULTIO_CONTROL=$T/n0.rules serve "$1" --id "$1" --verbose "${@:2}"; }
take() { # take DIR [OPTION...]: a bundle, unpacked
	rm -rf "$1" "$1.tgz"
	px bundle "$1.tgz" "${@:2}"
	mkdir "$1"
	tar -xzf "$1.tgz" -C "$1" --strip-components 1
}
# Each line as it is, in hex, and in base64 at each alignment; for a line in hex, also the bytes that it stands for.
encodings() {
	perl -MMIME::Base64 -lne 'print;
		for my $bytes ($_, /^[0-9a-f]{32,}$/ ? pack("H*", $_) : ()) {
			print unpack("H*", $bytes);
			for my $skip (0 .. 2) {
				my $text = encode_base64(substr($bytes, $skip, int((length($bytes) - $skip) / 3) * 3), "");
				print $text, "\n", $text =~ tr|+/|-_|r;
			}
		}'
}
sings() { encodings >"$T/songs" && gzip -dc "$1.tgz" | grep -aiF -f "$T/songs"; } # sings DIR <CANARIES
has_all_names() {
	take named --names
	grep -q CanaryMountOne named/node-1/log.txt && grep -q CanaryTail named/*/slow.json &&
		grep -q CanaryDirectory/CanaryFile named/*/slow.json && grep -q CanaryMountTwo named/*/slow.json
}

test_start() {
	for i in 1 2 3; do start $i; done
	px create -e "$EP" --groups 2
	node_kill 1 TERM
	px access grant node CanaryNodePass >"$T/CanaryTokenFile"
	start 1 --mount "$MNT" --mount-options fsname=CanarySourceName --token-file "$T/CanaryTokenFile"
	px access grant mount CanaryMountPass | tee "$T/token" | PAXFS_KEY_DIR=$T/keys.web px access use
	PAXFS_KEY_DIR=$T/keys.web px mount "$EP" "$MNT2"
	px access grant user CanaryUserPass --uid 7 --gid 7 --prefix /CanaryPrefix --make-key "$T/user.key"
}
test_a_user_gets_health_and_no_bundle() {
	PAXFS_KEY_DIR=$T/keys.stranger exits 3 'UNKNOWN: .*no key' px health
	PAXFS_KEY_DIR=$T/keys.stranger px access key
	PAXFS_KEY_DIR=$T/keys.stranger exits 1 'key is unknown' px bundle
	export PAXFS_KEY_FILE=$T/user.key
	exits 1 'role user' px bundle
	[ -z "$(ls)" ]
	soon holds health '.status == "ok" or .status == "warning"'
}
test_calls_with_canaries_are_slow() {
	mkdir "$MNT/CanaryDirectory"
	touch "$MNT"/CanaryDirectory/CanaryFile{1,2}
	bad_disk 0 'delay=4000 sync *.wal upto=1'
	echo CanaryContent >>"$MNT/CanaryDirectory/CanaryFile1" &
	setfattr -n user.CanaryAttribute -v CanaryValue "$MNT2/CanaryDirectory/CanaryFile2" &
	ln -s CanaryTarget "$MNT/CanaryDirectory/CanaryFile"$'\002\n\377'CanaryTail &
	px put CanaryDirectory/CanaryKey CanaryContent -t 60 &
	PAXFS_KEY_FILE=$T/user.key soon holds health 'any(.findings[]; .trouble == "one-bad-disk")'
	never grep Canary "$T/json"
	wait
	soon has_all_names
}
test_no_canary_sings() {
	{
		printf '%s\n' CanaryContent CanaryValue CanaryTarget
		cut -c 87-150 "$T/token" "$T/CanaryTokenFile"
		awk '/secret/ {print $2}' "$T"/data/n?/key "$T"/keys*/key "$T/user.key"
	} >"$T/secrets"
	[ "$(wc -l <"$T/secrets")" -ge 14 ]
	grep -oh 'ed25519:[A-Za-z0-9_-]*' "$T"/data/n?.log | cut -d: -f2 >"$T/public"
	take hashed
	never sings named <"$T/secrets"
	never sings hashed <"$T/secrets"
	sings named <"$T/public" >/dev/null
	never sings hashed <"$T/public"
	printf 'Canary%s\n' Directory File Attribute Mount Key Tail Source Token Node User Prefix | never sings hashed
	for encoder in 'base64' 'basenc --base16'; do # the search itself
		echo xCanaryContent | $encoder | gzip >planted.tgz
		sings planted <"$T/secrets"
	done
}
test_hashes_agree_within_one_bundle_only() {
	hash=$(grep ' mounted ' hashed/node-1/log.txt | grep -o '#[0-9a-f]*$')
	grep -F "$hash" hashed/*/slow.json
	take again
	never grep -rF "$hash" again
}
test_it_has_all_parts() {
	[ "$(stat -c %a hashed.tgz)" = 600 ]
	cd hashed
	jq -e '.missing == [] and .store.replicas == 3' bundle.json
	jq -e '.door == "closed"' status.json
	jq -e .summary health.json
	for i in 1 2 3; do
		jq -e ".version and .listen == \"$(at $i)\"" node-$i/settings.json
		readelf -n "$PAXFS" | grep "Build ID: $(jq -r .build_id node-$i/settings.json)$"
		grep "^paxfs_node_info{node=\"$i\"" node-$i/metrics.txt
		grep "node $i listens on" node-$i/log.txt
		sed -n '/on request/,$p' node-$i/stacks.txt | grep ' work_main$'
	done
	frame=$(sed -n '/stall of the log writer/,/^$/p' node-?/stacks.txt | grep -m1 ' take_and_write$' | grep -o '0x[^ ]*')
	addr2line -fie "$PAXFS" "$frame" | grep take_and_write
}
# kill(2) prefers the thread whose id it gets.
test_a_storm_of_stack_signals_fails_no_call() {
	threads=("/proc/$(pid_of n1)/task"/*)
	perl -e 'select undef, undef, undef, 0.001 while kill "URG", @ARGV' "${threads[@]##*/}" 3>&- &
	remember storm $!
	head -c 40M /dev/urandom | tee "$T/random" >"$MNT/random"
	take stormy
	cmp "$T/random" "$MNT2/random"
	end storm
	node_alive 1
	never grep -iE ' error |interrupted' "$T/data/n1.log"
}
test_it_overwrites_nothing_and_leaves_no_half() {
	exits 1 'File exists' px bundle hashed.tgz
	ln -s target link
	exits 1 'File exists' px bundle link
	[ ! -e target ]
	(trap '' XFSZ && ulimit -f 2 && exits 1 'cannot write cut: File too large' px bundle cut)
	[ ! -e cut ]
	exits 2 unexpected px bundle a b
	exits 3 window px health --window 301
}
test_it_needs_no_majority() {
	umount "$MNT2" "$MNT"
	until_true 30 gone "$(pid_of n1)"
	node_kill 2 STOP
	exits 0 'node 1: missing everything: connection refused.*wrote paxfs-bundle-' px bundle
	tar -xzf paxfs-bundle-*.tar.gz
	jq -e '[.missing[].node] == [1, 2]' paxfs-bundle-*/bundle.json
	[ -s "$(echo paxfs-bundle-*/node-3/stacks.txt)" ]
	end n2 n3
	exits 3 'no node answers' px bundle none
	[ ! -e none ]
	exits 3 '^UNKNOWN: no node answers' px health
}
run_tests
