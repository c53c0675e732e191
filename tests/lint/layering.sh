#!/bin/bash
# Includes obey the layering (docs/internals/ARCHITECTURE.md): a folder sees only what lies below it, and each
# third-party library is known to one place.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

below_tools="^($(printf '%s|' "${LIBRARY_FOLDERS[@]}")libpaxfs)/"

# Which "folder/file.h" a file of the folder may include: an extended regular expression. A room that has
# no line of its own goes by its folder's.
declare -A may=(
	[base]='^base/'
	[net]='^(base|net)/'
	[cell]='^(base|cell)/'
	[wal]='^(base|cell|wal)/'
	[consensus]='^(base|consensus)/'
	[txn]='^base/|^txn/[^/]*$'
	[txn/machine]='^(base|txn)/'
	[kv]='^(base/|txn/txn\.h$|kv/[^/]*$)'
	[kv/access]='^base/|^net/(key|guard)\.h$|^kv/(access/)?[^/]*$'
	[kv/roster]='^base/|^kv/(roster/|access/)?[^/]*$|^kv/roster/plan/plan\.h$'
	[kv/roster/plan]='^base/|^kv/(roster/(plan/)?|access/)?[^/]*$'
	[kv/client]='^(base|net|txn)/|^kv/(client/|access/)?[^/]*$'
	[kv/catalog]='^(base|net|txn)/|^kv/(catalog/|client/|access/)?[^/]*$'
	[kv/engine]='^cell/cell\.h$|^base/|^kv/engine/[^/]*$'
	[kv/engine/rocks]='^cell/cell\.h$|^(base|kv/engine)/'
	[kv/lease]='^(base|txn)/|^kv/(lease/)?[^/]*$'
	[kv/chain]='^base/|^kv/(chain/|(push_)?wire\.h$)'
	[kv/space]='^base/|^kv/(space/|account\.h$)'
	[kv/repair]='^base/|^kv/(repair/|scrub_wire\.h$|roster/roster\.h$)'
	[kv/replica]='^(base|cell|consensus|txn)/|^wal/wal\.h$|^kv/(replica/|roster/|repair/)?[^/]*$|^kv/(engine/engine(_mend|_warm|_tally|_patch)?|lease/lessor)\.h$'
	[kv/datadir]='^base/|^cell/cell_device\.h$|^kv/(datadir/|features\.h$|roster/roster\.h$)'
	[kv/node]='^(base|net|cell|wal|consensus|txn)/|^kv/(node/.*|datadir/|replica/|roster/|access/|chain/|space/|repair/)?[^/]*$|^kv/(engine/engine(_mend|_warm|_tally|_patch)?|lease/lessor)\.h$'
	[fs]='^(base/|fs/|kv/(ahead|feed|kv|layout|places|reserve(_wire)?|session|succession|volumes)\.h$|txn/(txn|machine/overlay)\.h$)'
	[admin]='^(base|admin)/|^fs/(fs|hold/fs_inherit)\.h$|^kv/([^/]*|(access|roster)/.*|client/trust\.h)$'
	[serve]='^(base/|serve/|net/(net|guard)\.h$|fs/rights/file_call\.h$|kv/([^/]*|access/access\.h|node/node\.h)$)'
	[observe]='^(base|net|kv)/|^observe/[^/]*$'
	[observe/recording]='^(base|net|kv)/|^observe/(recording/)?[^/]*$'
	[observe/health]='^(base|net|kv)/|^observe/(recording/|health/)?[^/]*$'
	[observe/console]='^(base|net|kv|observe)/|^fs/names/by_number\.h$'
	[mount]='^(base/|mount/|observe/|fs/(fs|fence/fs_(exclusive|fence)|handover/fs_handover|hold/fs_pins|lock/fs_memory|names/by_number|notify/fs_tracker|rights/fs_(caller|privileges)|view/fs_view)\.h$|net/(loop|offload|work_queue)\.h$|kv/(kv|reserve|snapshots)\.h$)'
	[libpaxfs]='^(libpaxfs/|base/(env|err|mono_clock|msg|random|u64)\.h$|mount/control_protocol\.h$)'
	[tools]="$below_tools|^tools/"
	[tools/keys]="$below_tools|^tools/keys/"
	[tools/ask]="$below_tools|^tools/(keys|ask)/"
	[tools/output]="$below_tools|^tools/(keys|ask|output)/"
	[tools/backup]="$below_tools|^tools/backup/"
	[tools/cli]="$below_tools|^tools/(keys|ask|output|cli)/"
	[tools/local]="$below_tools|^tools/(keys|ask|output|cli|local)/"
	[tools/txn]="$below_tools|^tools/(keys|ask|output|cli|txn)/"
	[csi]='^base/|^csi/[^/]*$'
	[csi/grpc]='^(base|csi/grpc)/'
	[csi/mounts]='^base/|^csi/(mounts/)?[^/]*$|^mount/(handover/anchor(_protocol)?|mount_refusal|mount_type|mount_watchdog)\.h$'
	[csi/node]='^base/|^csi/(grpc/|mounts/|node/)?[^/]*$|^mount/mount(_refusal|_row|_type)?\.h$'
	[csi/controller]='^base/|^csi/(controller/)?[^/]*$'
	[packaging]='^base/|^(observe/http|tools/backup/archive|kv/engine/rocks/engine_rocks)_library\.h$|^net/crypto\.h$'
	[bench]='^(base|net|cell|wal|consensus|txn|kv|fs|mount|bench)/'
	[tests]='/'
	[tests/sim/world]='^(base|net|cell|wal|consensus|txn|kv|tests/sim/world)/|^tests/lib/cell_fault\.h$'
)

# The includes that point upwards, as "file header".
declare -A excepted=(
	['tools/keys/pins.c tools/cli/cli.h']=1
	['tools/output/json_out.c tools/cli/cli.h']=1
	['tools/cli/cli_run.c tools/local/local_store.h']=1
)

# "header-pattern file-pattern": <header> only in files that match.
only_in=(
	'^uv(\.h|/) ^(net|tests)/'
	'^openssl/ ^(net|tests)/'
	'^rocksdb/ ^(kv/engine/rocks/engine_rocks|tests/)'
	'^archive(_entry)?\.h ^tools/backup/archive_library\.h'
	'^fuse ^(mount|tests)/'
	'^msgpack ^(base/codec\.c|tests/)'
	'^CUnit/ ^tests/'
	'^jansson\.h ^(observe|tools|csi/controller|tests)/'
	'^nghttp2/ ^csi/grpc/'
	'^(protobuf-c/|csi\.pb-c) ^csi/(grpc|node)/'
	'^curl/ ^csi/controller/'
	'^microhttpd ^observe/http'
	'^(pthread|threads|stdatomic|poll|signal|sys/(socket|epoll|mman|file|uio))\.?h? ^(base|net|cell|wal|kv|observe|mount|libpaxfs|tools|csi|packaging|bench|tests)/'
)

# FILE:LINE:<header> or FILE:LINE:"header"
includes_of() {
	grep -HnE '^[[:space:]]*#[[:space:]]*include' "$@" |
		sed -E 's/^([^:]*:[0-9]*):[^<"]*([<"][^>"]*[>"]).*/\1:\2/' || true
}

check_own() {
	local where=$1 file=$2 header=$3 folder=${2%/*}

	while [[ -z ${may[$folder]:-} && $folder == */* ]]; do folder=${folder%/*}; done
	if [[ $header == *_internal.h && ${header%/*} != "${file%/*}" && $file != tests/* ]]; then
		[[ $file == kv/node/* && $header == kv/node/* ]] ||
			[[ "$file $header" == @(kv/catalog/*' 'kv/client|kv/engine/rocks/*' 'kv/engine)/* ]] ||
			[[ ${file%%/*} == @(fs|mount) && ${file%%/*} == "${header%%/*}" ]] ||
			problem "$where: \"$header\" is internal to its folder"
	fi
	[ -f "$header" ] || problem "$where: \"$header\" is not a file of this tree (folder/file.h)"
	[ -z "${excepted[$file $header]:-}" ] || return 0
	[[ $header =~ ${may[$folder]} ]] || problem "$where: $folder may not include \"$header\""
}

check_system() {
	local where=$1 file=$2 header=$3 rule

	for rule in "${only_in[@]}"; do
		if [[ $header =~ ${rule% *} && ! $file =~ ${rule#* } ]]; then
			problem "$where: <$header> does not belong here"
		fi
	done
}

mapfile -t files < <(c_files "${CODE_FOLDERS[@]}")
[ ${#files[@]} -eq 0 ] || while IFS= read -r line; do
	where=${line%:*}
	header=${line##*:}
	case $header in
	\"*) check_own "$where" "${where%%:*}" "${header//\"/}" ;;
	\<*) check_system "$where" "${where%%:*}" "${header//[<>]/}" ;;
	esac
done < <(includes_of "${files[@]}")
finish
