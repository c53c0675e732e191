#!/bin/busybox sh
# shellcheck shell=sh
# The first process of a guest (README.md). It builds a root in memory, runs /job/command there, and powers off.
/bin/busybox --install -s /bin
for module in /modules/*; do insmod "$module" 2>/dev/null; done # some need another processor

share() { mkdir -p "$2" && mount -t 9p -o trans=virtio,version=9p2000.L,msize=512000,cache=loose,ro "$1" "$2"; }
mkdir /new && mount -t tmpfs -o mode=755 root /new && cd /new || exit
mkdir -p dev etc home mnt proc root run srv sys tmp var/log
for dir in bin lib lib64 sbin; do ln -s usr/$dir $dir; done
share usr usr && share tree tree && share build build || exit
cp -a /job job && tar -xf job/settings.tar || exit

mount -t devtmpfs dev dev && mount -t proc proc proc && mount -t sysfs sys sys || exit
mkdir dev/pts dev/shm && mount -t devpts pts dev/pts && mount -t tmpfs shm dev/shm || exit
mount -t cgroup2 cgroup sys/fs/cgroup && mount -t fusectl fusectl sys/fs/fuse/connections || exit
mount -t ext4 dev/vda tmp && chmod 1777 tmp && chmod 666 dev/fuse || exit
ln -s /proc/self/fd dev/fd && ln -s fd/0 dev/stdin && ln -s fd/1 dev/stdout && ln -s fd/2 dev/stderr || exit
ln -s /tmp var/tmp && ln -s /proc/self/mounts etc/mtab || exit
echo '127.0.0.1 localhost guest' >etc/hosts
hostname guest
ip link set lo up

# The second serial port takes the output, and the third the exit status. stty returns when a port has sent all.
# shellcheck disable=SC2016 # expanded by the other shell
exec switch_root /new /usr/bin/env -i PATH=/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 bash -c '
	exec 4>/dev/ttyS1 5>/dev/ttyS2
	stty -opost <&4
	cd /tree
	setsid -w bash /job/command </dev/null > >(cat >&4) 2>&1 4>&- 5>&-
	echo $? >&5
	timeout 10 tail -s 0.1 --pid $! -f /dev/null
	stty -opost <&4
	stty -opost <&5
	busybox poweroff -f'
