#!/bin/bash
# Runs a real Kubernetes cluster from packages, in namespaces that have no route out. Needs root.
#
#   cluster.sh tools TOOLS                 unpacks the packages into TOOLS; installs nothing
#   cluster.sh run TOOLS SHARE COMMAND...  starts the cluster, runs COMMAND in it, and removes it
#   cluster.sh inside SHARE COMMAND...     runs another command in that cluster
#
# SHARE is /share on all nodes, and SHARE/bin is /sbin. The nodes log to SHARE/log. NODES=2 adds a node;
# NODES=0 leaves Kubernetes out.
# Pods reach the nodes and DNS at 10.88.0.1. There is no kube-proxy, and no limit on a pod's memory or CPU.
set -euo pipefail
SELF=$(realpath "$0")
ADDRESS=10.88.0.1
NODES=${NODES:-1}
BUSYBOX=docker.io/library/busybox:stable # made here from Debian's package, under the name that the manual uses
ENVIRONMENT=(HOME=/root KUBECONFIG=/etc/kube/config
	PATH=/sbin:/tools/conda/bin:/tools/debian/usr/bin:/tools/debian/usr/sbin:/usr/sbin:/usr/bin)
# kubelet would set these for the whole machine. It gets plain files in their place, and may only check them.
SYSCTLS=(vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000)

await() { # await SECONDS COMMAND...
	local end=$((SECONDS + $1))
	until "${@:2}" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { echo "timed out: ${*:2}" >&2 && return 1; }
		sleep 1
	done
}
daemon() { "${@:2}" </dev/null >"/share/log/$1" 2>&1 & disown; }

tools() {
	local packages=(containerd runc containernetworking-plugins busybox-static docker-registry skopeo
		podman podman-compose netavark aardvark-dns)
	local programs=(etcd kube-{apiserver,controller-manager,scheduler} kubelet kubectl helm coredns) found
	mkdir -p "$1"
	cd "$1"
	if [ ! -e debian/usr/bin/podman-compose ]; then
		rm -rf debian
		apt-get install --simulate --no-install-recommends "${packages[@]}" | awk '/^Inst [^ ]* \(/ { print $2 }' |
			xargs apt-get download -qq -o APT::Sandbox::User=root "${packages[@]}"
		for deb in *.deb; do
			dpkg -x "$deb" unpacked
			rm "$deb"
		done
		mv unpacked debian
	fi
	if found=$(type -P "${programs[@]}"); then
		xargs -d '\n' install -CD -t conda/bin <<<"$found"
	elif ! PATH=conda/bin type -P "${programs[@]}" >/dev/null; then
		command -v micromamba >/dev/null || { echo "PATH needs micromamba, or all of: ${programs[*]}" >&2 && exit 1; }
		micromamba create -qy -r "$PWD/cache" -p "$PWD/conda" --override-channels -c conda-forge \
			kubernetes-server=1.34 kubernetes-client=1.34 etcd kubernetes-helm coredns
		rm -r cache
	fi
}

first_process() { # first_process SHARE: of the cluster that has it
	local pid
	[ -s "$1/pid" ] && pid=$(pgrep -P "$(<"$1/pid")") && [ "/proc/$pid/root/share" -ef "$1" ] && echo "$pid"
}

inside() {
	local pid
	pid=$(first_process "$1") || { echo "no cluster runs with $1" >&2 && exit 1; }
	echo $$ >"/proc/$pid/root/sys/fs/cgroup/cgroup.procs"
	exec nsenter --all --target "$pid" env -i "${ENVIRONMENT[@]}" "${@:2}"
}

remove() {
	local pid
	trap '' INT TERM HUP
	if pid=$(first_process "$SHARE") && kill "$pid"; then await 60 test ! -e "/proc/$pid" || true; fi
	echo 1 >"$CGROUP/cgroup.kill"
	await 60 find "$CGROUP" -depth -type d -delete
	rm -rf --one-file-system "$ROOT" "$SHARE/pid"
}

run() {
	mkdir -p "$2/log"
	SHARE=$2
	ROOT=$(mktemp -d)
	CGROUP=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/kube-${ROOT##*.}
	mkdir "$CGROUP"
	trap remove EXIT
	(
		echo $BASHPID >"$CGROUP/cgroup.procs"
		exec env -i PATH=/usr/sbin:/usr/bin HOME=/root NODES="$NODES" \
			unshare --net --mount --pid --cgroup --uts --ipc --fork --kill-child \
			bash "$SELF" enter "$ROOT" "$(realpath "$1")" "$(realpath "$2")" "${@:3}"
	) &
	echo $! >"$SHARE/pid"
	wait $!
}

# The new root has only the machine's /usr, read-only: none of its sockets, disks or settings.
enter() {
	mount --bind "$1" "$1"
	cd "$1"
	chmod 755 .
	mkdir -p usr tools share proc sys dev etc/kube run var/tmp tmp root old nodes
	for dir in bin lib lib64; do ln -s usr/$dir $dir; done
	ln -s share/bin sbin
	cp -a /etc/alternatives etc/
	cp "$SELF" kubernetes-cluster.sh
	cp "${SELF%/*}/../../packaging/kubernetes/archive.sh" .
	mount --bind -o ro /usr usr
	mount --bind -o ro "$2" tools
	mount --bind "$3" share
	mount -t proc proc proc
	mount -t sysfs -o ro sys sys
	mount -t cgroup2 cgroup sys/fs/cgroup
	mount -t tmpfs -o mode=755 dev dev
	cp -a /dev/{null,zero,full,random,urandom,tty,fuse,fd,stdin,stdout,stderr} dev/
	mkdir dev/shm
	ln -s null dev/kmsg
	pivot_root . old
	umount -l /old
	exec env "${ENVIRONMENT[@]}" bash /kubernetes-cluster.sh cluster "${@:4}"
}

registry() { # the API server has the same certificate, and all programs trust it
	cd /etc/kube
	printf '[req]\ndistinguished_name=name\n[name]\n' >openssl.conf
	openssl req -config openssl.conf -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=test \
		-addext "subjectAltName=IP:$ADDRESS,IP:10.96.0.1,DNS:registry.example" 2>/dev/null
	install -D cert /etc/ssl/certs/ca-certificates.crt
	echo '{"default": [{"type": "insecureAcceptAnything"}]}' | install -D /dev/stdin /etc/containers/policy.json
	cat >registry.yaml <<-END
		version: 0.1
		storage: {filesystem: {rootdirectory: /var/registry}}
		http: {addr: "127.0.0.1:5000", tls: {certificate: cert, key: key}}
	END
	daemon registry docker-registry serve registry.yaml
	cd /
}

control_plane() {
	local token
	token=$(openssl rand -hex 16)
	cd /etc/kube
	echo "$token,admin,1,system:masters" >tokens
	cat >config <<-END
		apiVersion: v1
		kind: Config
		current-context: test
		contexts: [{name: test, context: {cluster: test, user: admin}}]
		clusters: [{name: test, cluster: {server: "https://$ADDRESS", certificate-authority: /etc/kube/cert}}]
		users: [{name: admin, user: {token: "$token"}}]
	END
	cat >admission <<-END
		apiVersion: apiserver.config.k8s.io/v1
		kind: AdmissionConfiguration
		plugins:
		  - name: PodSecurity
		    configuration:
		      {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: baseline}}
	END
	daemon etcd etcd --data-dir /var/etcd --unsafe-no-fsync
	daemon apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $ADDRESS --secure-port 443 \
		--tls-cert-file cert --tls-private-key-file key --token-auth-file tokens --authorization-mode RBAC \
		--admission-control-config-file admission \
		--service-account-issuer "https://$ADDRESS" --service-account-key-file key --service-account-signing-key-file key \
		--service-cluster-ip-range 10.96.0.0/24 --allow-privileged --kubelet-preferred-address-types InternalIP
	await 240 curl -f --cacert cert -H "Authorization: Bearer $token" https://$ADDRESS/readyz
	daemon controllers kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 \
		--root-ca-file cert --service-account-private-key-file key --flex-volume-plugin-dir /var/flex
	daemon scheduler kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0
	cat >Corefile <<-END
		cluster.local {
			kubernetes {
				kubeconfig $KUBECONFIG
				ttl 30
			}
			cache 30
		}
	END
	daemon dns coredns -conf Corefile
	cd /
}

node() { # node NUMBER: in mount, pid, cgroup and host name namespaces of its own
	local name=node$1 pair
	hostname "$name"
	mkdir -p "/nodes/$name"/{lib/kubelet,log,cni,tmp}
	mount --bind "/nodes/$name" /var
	ln -s /run /var/run
	mount -t tmpfs run /run
	umount /sys/fs/cgroup
	mount -t cgroup2 cgroup /sys/fs/cgroup
	for dir in /proc/sys/{vm,kernel,fs}; do mount --bind -o ro "$dir" "$dir"; done
	for pair in "${SYSCTLS[@]}"; do
		echo "${pair#*=}" >"/run/${pair##*/}"
		mount --bind "/run/${pair##*/}" "/proc/sys/${pair%=*}"
	done
	mount --make-rshared /
	cat >/var/cni/pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods$1", "isGateway": true,
		 "ipam": {"type": "host-local", "subnet": "10.88.$1.0/24",
		  "routes": [{"dst": "10.88.0.0/16"}, {"dst": "10.0.0.0/30"}, {"dst": "10.96.0.1/32"}]}}]}
	END
	cat >/var/containerd.toml <<-END
		version = 2
		disabled_plugins = [$(printf '"io.containerd.snapshotter.v1.%s",' aufs btrfs devmapper zfs) "io.containerd.tracing.processor.v1.otlp"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "$BUSYBOX"
		restrict_oom_score_adj = true
		disable_cgroup = true
		disable_apparmor = true
		cni = {bin_dir = "/tools/debian/usr/lib/cni", conf_dir = "/var/cni"}
	END
	cat >/var/kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
		port: $((10300 + $1))
		healthzPort: 0
		clusterDNS: [$ADDRESS]
		clusterDomain: cluster.local
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		protectKernelDefaults: true
		oomScoreAdj: $(cat /proc/self/oom_score_adj)
		maxOpenFiles: $(ulimit -Hn)
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failSwapOn: false
		makeIPTablesUtilChains: false
		evictionHard: {nodefs.available: "0%"}
		imageGCHighThresholdPercent: 100
		volumePluginDir: /var/flex
		volumeStatsAggPeriod: 10s
	END
	daemon "containerd$1" containerd --config /var/containerd.toml
	await 60 ctr version
	ctr -n k8s.io images import /busybox.tar
	await 300 test -e /share/log/scheduler
	for _ in {1..9}; do # a test may kill it
		kubelet --config /var/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip $ADDRESS || sleep 1
	done
}

add_node() { # add_node NUMBER
	echo "127.0.0.1 node$1" >>/etc/hosts
	mkdir "/sys/fs/cgroup/node$1"
	# shellcheck disable=SC2016 # expanded inside
	daemon "node$1" setsid sh -c 'cd / && echo $$ >/sys/fs/cgroup/node$0/cgroup.procs &&
		exec unshare --mount --pid --cgroup --uts --fork --mount-proc bash /kubernetes-cluster.sh node $0' "$1"
}

abort_mounts() { # a process that waits for a FUSE answer would outlive SIGKILL
	local pid
	for pid in $(pgrep -x containerd); do
		nsenter --mount --pid --target "$pid" umount -acfl -t fuse.paxfs,fuse.paxfs.subdir || true
	done
}

cluster() {
	trap abort_mounts EXIT
	trap 'exit 1' TERM
	rm -f /share/log/*
	ip link set lo up
	echo 1 >/proc/sys/net/ipv4/ip_forward # of this namespace
	ip address add $ADDRESS/32 dev lo
	ip address add 10.96.0.1/32 dev lo # the service "kubernetes"
	for n in 1 2 3; do ip address add "10.0.0.$n/32" dev lo; done # for the store
	hostname control
	echo '127.0.0.1 localhost control registry.example' >/etc/hosts
	echo 'nameserver 127.0.0.1' >/etc/resolv.conf
	echo 'root:x:0:0::/root:/bin/sh' >/etc/passwd
	ln -s /usr/lib/os-release /etc/
	openssl rand -hex 16 >/etc/machine-id
	install -D "$(find /tools/debian -path '*/bin/busybox')" /busybox/bin/busybox
	chroot /busybox /bin/busybox --list | grep -vx busybox | xargs -I{} ln -s busybox /busybox/bin/{}
	tar -C /busybox -cf /tmp/busybox.tar .
	/archive.sh $BUSYBOX '["sleep", "1000000"]' /tmp/busybox.tar >/busybox.tar
	printf '%s\n' /tools/debian/usr/lib/*-linux-gnu >/etc/ld.so.conf
	ldconfig -X
	registry
	for n in $(seq "$NODES"); do add_node "$n"; done
	[ "$NODES" = 0 ] || control_plane
	for n in $(seq "$NODES"); do await 120 kubectl wait --for condition=Ready "node/node$n"; done
	[ "$NODES" = 0 ] || await 120 kubectl get serviceaccount default
	"$@" &
	wait $!
}

case ${1:-} in
tools | run | inside) "$@" ;;
enter | cluster | node) [ $$ = 1 ] && "$@" ;; # only as the first process of a new namespace
add_node) [ "$SELF" = /kubernetes-cluster.sh ] && "$@" ;; # only in a cluster
*) sed -n '2,10s/^# \?//p' "$SELF" >&2 && exit 2 ;;
esac
