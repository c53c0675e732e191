#!/bin/bash
# The cases of attributes.sh that need no claims, on mounts with `-o kernel_leases`.
KEEPS=kernel_leases
cases='start a_walk_needs_no_getattr changes_of_a_default_mount own_changes a_stalled_caller'
ONLY=${ONLY:-$cases a_mapping_right_after_a_release}
# shellcheck source=tests/system/files/attributes.sh
. "$(dirname "$0")/attributes.sh"
