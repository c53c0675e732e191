#!/bin/bash
# One file of the product starts children, one starts threads, one reads the mount table, and one looks at other processes.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

mapfile -t files < <(c_files "${PRODUCT_FOLDERS[@]}" csi)

# only_in FILE ADVICE PATTERN: no other file matches, apart from lines of comments.
only_in() {
	problems_from < <(grep -HnP "^(?!\s*(/\*|\* )).*($3)" "${files[@]}" |
		awk -F: -v owner="$1" -v advice="$2" '$1 != owner { print $1 ":" $2 ": use " advice }')
}

only_in base/child.c 'child_start() or child_run()' \
	'(?<![\w.>-])(v?fork|_Fork|clone|posix_spawnp?|uv_spawn|popen|system|daemon)\('
only_in base/thread.c 'thread_start()' '\b(pthread|thrd|uv_thread)_create\('
only_in mount/mount_row.c 'mount_scan_next()' 'mntent|[/"]mountinfo"|"/proc/[^"]*mounts"|/etc/mtab"'
only_in base/proc.c 'base/proc.h' '"/proc/?"|"/proc/[%0-9]'
finish
