# shellcheck shell=bash
# The last release, which `make releases` builds. Both make and the shell read this file.
# shellcheck disable=SC2034
RELEASE_COMMIT=9d566dbf
