# shellcheck shell=bash
# Sourced first: the test starts again in a mount namespace of its own. It drops its copies of other tests'
# mounts, whose processes could not end otherwise. udev opens /dev/fuse to all users, a container may not:
# then the test has a device of its own.
if [ "${OWN_NAMESPACE:-}" != $$ ]; then
	# shellcheck disable=SC2016 # expanded by the other shell
	OWN_NAMESPACE=$$ exec unshare -m bash -c 'umount -acl -t fuse.paxfs,fuse.paxfs.subdir
		[ "$(stat -c %a /dev/fuse)" = 666 ] || { node=$(mktemp -u) && mknod -m 666 "$node" c 10 229 &&
			mount --bind "$node" /dev/fuse && rm "$node"; } && exec bash "$0" "$@"' "$0" "$@"
fi
