#!/bin/bash
# The cases of names.sh, on a mount with `-o kernel_leases`.
KEEPS=kernel_leases
# shellcheck source=tests/system/files/names.sh
. "$(dirname "$0")/names.sh"
