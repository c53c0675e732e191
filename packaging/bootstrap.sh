# shellcheck shell=bash
# Makes Debian roots, for the container image and for tests.
# shellcheck source=/dev/null
. /etc/os-release

sources() { # Debian's own among the package sources of this machine
	# shellcheck disable=SC2016 # expanded by apt
	apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' |
		grep -E " $VERSION_CODENAME(-updates|-security)? main\$" | sort -u
}

bootstrap() { # bootstrap RELEASE TARGET [OPTION...] <SOURCES: with this machine's proxies for apt
	mmdebstrap --variant=apt --mode=root --skip=cleanup/apt/lists "${@:3}" \
		--aptopt="$(apt-config dump | grep -E '^Acquire::(https?|Check|Retries)' || echo '//')" "$1" "$2" -
}
