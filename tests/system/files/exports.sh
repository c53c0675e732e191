#!/bin/bash
# The pages on NFS, SMB and gateways as typed, with libnfs and smbclient. The servers have a network and state directories of their own.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "$0")/../lib/share_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

GATEWAY=10.0.0.8
NFS=(connect/nfs 'Share a directory with nfs-ganesha')
SMB=(connect/smb 'Share a directory with Samba')
TEAM=$MNT/team
typed() { # typed PAGE HEADING [STEPS]: without systemd and a terminal
	PAXFS_ENDPOINTS=$(store_endpoints) type_page "$1" "$2" "${3:-}" "s/--persist/$(store_endpoints)/; s/eth0/lo/
		s/systemctl restart nfs-ganesha/start_ganesha/; s/systemctl restart smbd/start_samba/
		s/-U alice/&%secret/; s/smbpasswd/yes secret | & -s/; s/evict 7/evict ${SESSION:-}/"
}
url() { echo "nfs://$GATEWAY/srv/team$1?version=${VERSION:-3}&uid=4711&gid=4711"; }
nfs_cat() { timeout 120 nfs-cat "$(url "/$1")"; }
nfs_ls() { timeout 120 nfs-ls "$(url "$1")" | awk '{print $NF}' | sort -n; }
smb() { timeout 120 smbclient "//$GATEWAY/team" -U alice%secret -c "$1"; }
smb_cat() { smb "get $1 $T/got" >&2 && cat "$T/got"; }
serve() { # serve NAME COMMAND...: until `end NAME`, which also ends its children
	unshare -pf --kill-child --mount-proc "${@:2}" </dev/null >>"$T/data/$1.log" 2>&1 3>&- &
	remember "$1" $!
}
start_ganesha() {
	serve ganesha ganesha.nfsd -F -L STDERR
	until_true 60 nfs_cat hello
}
start_samba() {
	serve smbd smbd -F --debug-stdout
	until_true 60 smb ls
}
is_closed() { [ -z "$(ss -Hltn "sport = $1")" ]; }
crash() { end "$1" && until_true 30 is_closed "$2"; } # crash NAME PORT
CLEANUP=unexport
unexport() {
	unmount_quietly /srv/team
	fault_cleanup
}

test_start() {
	local dir tool
	for tool in ganesha.nfsd smbd smbclient nfs-cat; do command -v $tool || die "$tool is missing: run ./deps.sh full"; done
	for dir in /srv /run /etc/ganesha /etc/samba /var/lib/nfs /var/{lib,cache,log}/samba; do
		mount -t tmpfs -o mode=755 none "$dir"
	done
	mkdir /run/{ganesha,rpcbind,samba} /var/lib/samba/private /var/lib/nfs/ganesha
	grep -v ^alice: /etc/passwd >/run/passwd
	echo alice:x:4711:4711::/:/bin/false >>/run/passwd
	mount --bind /run/passwd /etc/passwd
	ip address add $GATEWAY/32 dev lo
	store_up 1 2
	ask volume create team --quota 64M
	mkdir -p "$TEAM/docs" "$TEAM/many"
	echo old | tee "$TEAM"/{hello,report,secret} >"$TEAM/docs/plan"
	chown 4711:4711 "$TEAM"
	chmod 600 "$TEAM/secret"
	(cd "$TEAM/many" && touch {1..400})
	head -c 3M /dev/urandom | tee "$TEAM/docs/big" >"$T/big"
	ask snapshot create private
	exits 2 'needs cache=strict' mount_anew export,cache=close
	mkdir /srv/team
	typed "${SMB[@]}" 1
	umount /srv/team
	typed "${NFS[@]}" 1
	typed connect/smb 'Previous Versions'
	PAXFS_ENDPOINTS=$(store_endpoints) soon holds snapshot '[.snapshots[] | select(.published and .state == "ready").kind] |
		unique == ["daily", "hourly", "monthly", "weekly"]'
	page_code "${NFS[@]}" 2 >/etc/ganesha/ganesha.conf
	page_code "${SMB[@]}" 2 >/etc/samba/smb.conf
	typed "${SMB[@]}" 3
	serve rpcbind sh -c 'rpcbind -f; exit' # its change of user would undo --kill-child
	until_true 30 rpcinfo -p $GATEWAY
}

sees_another_mount() { # sees_another_mount READER
	never "$1" news
	echo one >"$TEAM/news"
	gives one "$1" news
	echo longer >"$TEAM/news"
	gives longer "$1" news
	echo replaced >"$TEAM/next"
	mv "$TEAM/next" "$TEAM/news"
	gives replaced "$1" news
	rm "$TEAM/news"
	never "$1" news
	never "$1" secret
	never "$1" .paxfs/snapshots/private/report
	never "$1" .paxfs/control
}

serves_nfs() { # serves_nfs BYTES: to write
	until_true 120 nfs_cat hello
	nfs_cat docs/big | cmp - "$T/big"
	head -c "$1" "$T/big" >"$T/sent"
	nfs-cp "$T/sent" "$(url "/nfs$VERSION")"
	cmp "$T/sent" "$TEAM/nfs$VERSION"
	gives 4711 stat -c %u "$TEAM/nfs$VERSION"
	sees_another_mount nfs_cat
	nfs_ls /many | grep -x "$VERSION"
	rm "$TEAM/many/$VERSION"
	nfs_ls /many | diff - <(find "$TEAM/many" -type f -printf '%f\n' | sort -n)
}
test_nfs_3() {
	typed "${NFS[@]}" '[34]'
	VERSION=3 serves_nfs 3M
}

# Users of a client must not get more than they would get on a mount.
test_nfs_keeps_the_rights_of_files() {
	local name
	mkdir "$TEAM/closed"
	echo private | tee "$TEAM"/{denied,masked,closed/file} >"$TEAM/own"
	setfacl -m u:4711:- "$TEAM"/{denied,closed}
	chown :4711 "$TEAM/masked"
	setfacl -m g::-,o::-,u:9:r "$TEAM/masked"
	chown 4711 "$TEAM/own"
	setfacl -m g::-,o::-,u:9:r "$TEAM/own"
	for VERSION in 3 4; do
		until_true 120 nfs_cat hello
		for name in denied masked closed/file; do never nfs_cat $name; done
		gives private nfs_cat own
		never nfs-cat "$(url /secret | sed s/4711/0/g)"
		echo public >"$TEAM/later$VERSION"
		gives public nfs_cat "later$VERSION"
		setfacl -m u:4711:- "$TEAM/later$VERSION"
		never nfs_cat "later$VERSION"
	done
	gives '644;640' stat -c %a "$TEAM"/{denied,masked}
}
test_a_user_cannot_claim_another_id() {
	for VERSION in 3 4; do
		gives private nfs_cat own
		never setpriv --reuid 5 --regid 5 --clear-groups timeout 120 nfs-cat "$(url /own)"
	done
}
read_forged() { # read_forged PATH: by a handle of the share that has got this file's number
	{
		"$PROG/byhandle" take "$1" | head -c 16
		"$PROG/byhandle" take /srv/team/report | tail -c +17
	} >"$T/handle"
	"$PROG/byhandle" read /srv/team cat <"$T/handle"
}
test_a_handle_does_not_leave_the_share() {
	echo outside >"$MNT/outside"
	gives old read_forged "$TEAM/hello"
	exits 1 Stale read_forged "$MNT/outside"
}

is_freed() { (($(df -k --output=used "$TEAM" | tail -n 1) < 16384)); }
test_ganesha_frees_a_deleted_file() {
	head -c 20M /dev/urandom | tee "$TEAM/large" >"$T/large" # more than all other files
	nfs_cat large | cmp - "$T/large"
	until_true 30 never is_freed
	rm "$TEAM/large"
	until_true 60 is_freed
}

# The client waits at a full pipe, with the handle that it has.
reads_across_a_restart() { # reads_across_a_restart PATH
	nfs_cat "$1" | {
		dd bs=1 count=1 status=none
		{
			crash ganesha 2049
			forget_all /srv/team
			start_ganesha
		} >&2 </dev/null
		cat
	} | cmp - "$T/big"
}
test_nfs_clients_outlive_their_server() {
	local versions=(/srv/team/.paxfs/snapshots/@*)
	reads_across_a_restart docs/big
	reads_across_a_restart "${versions[0]#/srv/team/}/docs/big"
}

test_nfs_4() {
	VERSION=4 serves_nfs 3000 # libnfs 4.0 fails to send more, to any file system
	crash ganesha 2049
}

test_smb() {
	gives No testparm -s --section-name global --parameter-name oplocks # else Samba 4.22 leases directories
	typed "${SMB[@]}" '[45]'
	smb "mkdir made; put $T/big made/a; rename made/a made/b"
	cmp "$T/big" "$TEAM/made/b"
	gives 4711 stat -c %u "$TEAM/made/b"
	sees_another_mount smb_cat
	smb 'ls many/*' | grep -w 400
	crash smbd 445
	start_samba
	smb_cat made/b | cmp - "$T/big"
	smb 'deltree made'
	[ ! -e "$TEAM/made" ]
}

test_a_user_opens_a_previous_version() {
	local version
	echo new >"$TEAM/report"
	rm "$TEAM/docs/plan"
	version=$(smb 'allinfo report' | grep ^@GMT | sort | head -n 1)
	gives old smb_cat "$version/report"
	gives old smb_cat "$version/docs/plan"
	gives new smb_cat report
	never smb_cat "$version/secret"
}

test_a_revoked_version_goes() {
	local name versions=(/srv/team/.paxfs/snapshots/@*)
	gives old smb_cat "${versions[0]##*/}/report"
	for name in "$MNT"/.paxfs/snapshots/*; do ask snapshot publish "${name##*/}" --revoke; done
	until_true 30 never cat "${versions[0]}/report"
}

test_a_spare_takes_over() {
	SESSION=$(ask clients -o json | jq '[.[] | select(.name | test("/srv/team")).id] | max')
	crash smbd 445
	signal_now KILL "$(pgrep -of "mount $(store_endpoints) /srv/team")"
	umount -l /srv/team
	ip address del $GATEWAY/32 dev lo
	typed "${NFS[@]}" 1
	typed connect/gateways 'Move to a spare gateway'
	crash ganesha 2049
}

test_fsck_is_clean() {
	crash smbd 445
	end rpcbind
	umount /srv/team
	ask fsck
}
run_tests
