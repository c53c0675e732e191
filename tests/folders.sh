# shellcheck shell=bash disable=SC2034
# The top folders with C code, lowest layer first. Scripts source this file; the list is FOLDERS in the Makefile.
read -ra LIBRARY_FOLDERS < <(sed -n 's| [a-z]*/[^ ]*||g; s/^FOLDERS := //p' "${BASH_SOURCE[0]%/*}/../Makefile")
PRODUCT_FOLDERS=("${LIBRARY_FOLDERS[@]}" libpaxfs tools)
CODE_FOLDERS=("${PRODUCT_FOLDERS[@]}" csi packaging bench tests)
