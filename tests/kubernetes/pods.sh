#!/bin/bash
# What pods on two nodes can do with a volume.
# shellcheck disable=SC2016 # expanded in the pods
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

test_start() {
	clear_all
	claim shared
	claim small 10M
	pod one node1 shared
	pod two node2 shared
	pod filler node1 small
	started one two filler
	within one 'mkdir -m 777 part; echo old >part/old'
	AS='runAsUser: 1000, fsGroup: 2000' pod anna node1 shared
	AS='runAsUser: 1001, fsGroup: 2000' pod ben node2 shared
	SOURCE='readOnly: true' pod reader node2 shared
	AS='runAsUser: 1000' MOUNT='subPath: part' pod part node2 shared
	AS='runAsUser: 1000' MOUNT='subPath: part}, {name: data, mountPath: /whole' pod both node2 shared
	started anna ben reader part both
}

shares_files() { # shares_files WRITER DIRECTORY READER
	local word
	for word in first second; do
		within "$1" "echo $word >$2/from-$1"
		prints $word within "$3" "cat from-$1"
	done
}
shares_locks() { # shares_locks HOLDER DIRECTORY RIVAL
	within "$1" "cd $2; flock lock sh -c 'touch held; while [ -e held ]; do sleep 0.2; done'" 3>&- &
	soon within "$3" 'test -e held'
	prints 75 within "$3" 'flock -n -E 75 9 9<lock || echo $?'
	within "$1" "rm $2/held"
	wait $!
	within "$3" 'flock -w 30 9 9<lock'
}
commits() { # commits WRITER READER DIRECTORY
	local view
	view=$(within "$1" 'paxfs txn begin')
	within "$1" "cd $view; echo a >$1-$2.a; echo b >$1-$2.b"
	within "$2" "test ! -e $3/$1-$2.a"
	within "$1" "paxfs txn commit $view"
	prints $'a\nb' within "$2" "cat $3/$1-$2.?"
}
shares_all() {
	shares_files "$1" . "$2"
	shares_locks "$1" . "$2"
	commits "$1" "$2" .
}

test_two_nodes() {
	shares_all one two
	within two 'grep " /data fuse.paxfs.* rw,nosuid,nodev" /proc/mounts'
}

test_transactions_conflict() {
	local view
	within one 'echo 1 >counter'
	view=$(within one 'paxfs txn begin')
	within one "echo 2 >>$view/counter"
	within two 'echo 3 >counter'
	fails 'exit code 75' within one "paxfs txn commit $view"
}

test_without_root() {
	shares_all anna ben
	prints $'2000 2775\n2000 644\n0 644' within one 'stat -c "%g %a" . from-anna part/old'
	fails 'Permission denied' within ben 'echo mine >from-anna'
}

test_read_only() {
	shares_all one reader
	fails 'Read-only' within reader 'touch new'
	fails 'read-only' within reader 'paxfs txn begin'
	within two 'touch new'
}

test_sub_path() {
	shares_files one part part
	shares_locks one part part
	commits both one part
	fails 'whole' within part 'paxfs txn begin'
}

test_quota_and_expansion() {
	fails 'quota exceeded' within filler 'for _ in $(seq 300); do head -c 1M /dev/urandom >>file; sleep 0.1; done'
	kubectl patch pvc small -p 'spec: {resources: {requests: {storage: 1G}}}'
	awaits 'jsonpath={.status.capacity.storage}=1G' pvc/small
	soon within filler 'head -c 1M /dev/urandom >>file'
	paxfs volume ls -o json | jq -e ".volumes[] | select(.path == \"$(path_of small)\") | .quota_bytes == 1e9"
}

metrics() {
	local name
	kubectl get --raw /api/v1/nodes/node1/proxy/metrics >"$T/metrics"
	for name in {capacity,used,available}_bytes inodes_used; do
		awk "/^kubelet_volume_stats_${name}[{].*\"small\"/"' { printf "%.0f\n", $2 }' "$T/metrics"
	done | xargs
}
metrics_agree() { prints "$(within filler 'df -B1 --output=size,used,avail,iused . | tail -n 1 | xargs' || echo none)" metrics; }
test_metrics_agree_with_df() { soon metrics_agree; }

# The image has no inotifywait. This program prints the name of the first file that is closed after a write.
WATCHER='my ($init, $add) = `uname -m` =~ /x86_64/ ? (294, 254) : (26, 27);
	my ($dir, $close_write, $fd) = ("/data", 8, syscall($init, 0));
	syscall($add, $fd, $dir, $close_write) > 0 && open(my $events, "<&=", $fd) or die $!;
	$| = 1; print "watching\n";
	sysread($events, my $event, 4096); print "closed ", unpack("x16 Z*", $event), "\n"'
test_notify() {
	local name
	class notifying notify
	claim watched 1Gi notifying
	pod author node1 watched
	pod watcher node2 watched perl -e "$WATCHER"
	SOURCE='readOnly: true' pod ro-watcher node2 watched perl -e "$WATCHER"
	started author watcher ro-watcher
	for name in watcher ro-watcher; do soon shows watching kubectl logs $name; done
	within author 'echo text >news'
	for name in watcher ro-watcher; do soon shows 'closed news' kubectl logs $name; done
}

test_one_pod_only() {
	claim single 1Gi paxfs ReadWriteOncePod
	pod first node1 single
	started first
	pod second node2 single
	is_kept_back second ReadWriteOncePod
}

test_a_path_never_becomes_an_option() {
	paxfs put '/odd,subdir=/file' text
	static_claim odd /odd,subdir=
	static_claim dots /kubernetes/..
	class other-root '"cache=fsync,subdir=/"'
	claim other-root 1Gi other-root
	pod odd node1 odd
	pod dots node1 dots
	pod other-root node1 other-root
	started odd
	prints file within odd ls
	is_kept_back dots 'InvalidArgument'
	is_kept_back other-root 'InvalidArgument.*subdir'
}

test_end() { clear_all; }
run_tests
