# shellcheck shell=bash
# Bash completion for paxfs. Commands and options are read from its own --help, so they are those of
# the binary on the command line.

_paxfs_run() { # _paxfs_run WORD ARGUMENT...: the program typed as WORD, quietly
	local program=$1

	shift
	case $program in
	\~/*) program=$HOME/${program#\~/} ;;
	esac
	"$program" "$@" </dev/null 2>/dev/null
}

_paxfs_commands() { # from "  name     what it does"
	_paxfs_run "$1" --help | sed -nE 's/^  ([a-z]+) +[^ ].*/\1/p'
}

_paxfs_options() { # a line for each: its name, and what completes its value (tools/cli/options.h)
	_PAXFS_COMPLETE=1 _paxfs_run "$program" "$command" --help | grep '^-'
}

_paxfs_words() { # _paxfs_words "WORDS": those that begin with $cur
	mapfile -t COMPREPLY < <(compgen -W "$1" -- "$cur")
}

_paxfs_files() { # files or, with -d, directories
	compopt -o filenames 2>/dev/null
	mapfile -t COMPREPLY < <(compgen "${1:--f}" -- "$cur")
}

# The last one of a comma-separated list of mount options.
_paxfs_mount_options() {
	local before=

	[[ $cur == *,* ]] && before=${cur%,*},
	compopt -o nospace 2>/dev/null
	mapfile -t COMPREPLY < <(compgen -P "$before" -W "ro rw noatime relatime timeout= allow_other
		subdir= export snapshot= strictatime max_inodes= txn_memory= txn_max= control_dir=
		cache=fsync cache=close cache=strict slow= nolease lease_cache= entry_timeout= attr_timeout=
		nospread spreadall kernel_leases notify notify= notify_max=
		default_permissions suid nosuid dev nodev exec noexec fsname= max_background= locallocks
		session_timeout= readahead= data_cache= keyfile= store_owner= metrics= filefence modeonly sharedmaps exclusive idmap debug" \
		-- "${cur##*,}")
}

_paxfs_snapshot_names() {
	_paxfs_words "$(_paxfs_run "$program" snapshot ls -t 1 -o json | grep -o '"name":"[^"]*' | cut -c9-)"
}

_paxfs_snapshot() {
	case $COMP_CWORD:${COMP_WORDS[2]} in
	2:*) _paxfs_words 'ls create rm publish schedule diff restore' ;;
	*:rm | *:publish | *:diff | 3:restore) _paxfs_snapshot_names ;;
	*:restore) _paxfs_files ;;
	esac
}

_paxfs_shards() {
	case $COMP_CWORD:${COMP_WORDS[2]} in
	2:*) _paxfs_words 'split merge move' ;;
	3:* | 4:merge) _paxfs_words "$(_paxfs_run "$program" shards -t 1 | grep -o '^[0-9a-f]\{4\}')" ;;
	esac
}

# The value of option $prev: false if $prev takes none.
_paxfs_value() {
	local name offers

	[[ $prev == -* ]] || return 1
	while read -r name offers && [ "$name" != "$prev" ]; do :; done <<<"$(_paxfs_options)"
	case $offers in
	'') return 1 ;;
	@none) ;;
	@files) _paxfs_files ;;
	@dirs) _paxfs_files -d ;;
	@mount) _paxfs_mount_options ;;
	@snapshots) _paxfs_snapshot_names ;;
	*) _paxfs_words "$offers" ;;
	esac
}

# What follows "--" is another command and its files: false before that.
_paxfs_txn_command() {
	local i

	for ((i = 2; i < COMP_CWORD; i++)); do
		[ "${COMP_WORDS[i]}" = -- ] || continue
		if [ $((i + 1)) -eq "$COMP_CWORD" ]; then _paxfs_files -c; else _paxfs_files; fi
		return 0
	done
	return 1
}

_paxfs() {
	local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD - 1]}
	local program=${COMP_WORDS[0]} command=${COMP_WORDS[1]:-}

	COMPREPLY=()
	case $prev:$cur in # --option=VALUE is three words to readline
	--*:=) cur= ;;
	=:*) prev=${COMP_WORDS[COMP_CWORD - 2]} ;;
	esac
	if [ "$COMP_CWORD" -eq 1 ]; then
		case $cur in
		-*) _paxfs_words '--help --version' ;;
		*) _paxfs_words "$(_paxfs_commands "$program")" ;;
		esac
		return
	fi
	[ "$command" = txn ] && _paxfs_txn_command && return
	_paxfs_value && return
	case $command:$cur in
	*:-*) _paxfs_words "$(_paxfs_options | cut -d' ' -f1)" ;;
	local:*) _paxfs_words 'up down grow status chown' ;;
	access:*)
		[ "$prev" = access ] && _paxfs_words 'ls grant use revoke close rotate key forget'
		[ "$prev" = grant ] && _paxfs_words 'admin mount user mirror node'
		;;
	nodes:*) [ "$prev" = nodes ] && _paxfs_words 'drain replace resume forget ready' ;;
	groups:*) [ "$prev" = groups ] && _paxfs_words 'add drain resume lead members discard' ;;
	shards:*) _paxfs_shards ;;
	snapshot:*) _paxfs_snapshot ;;
	mirror:*) [ "$prev" != mirror ] || _paxfs_words 'status follow verify demote promote keep forget' ;;
	volume:*) if [ "$prev" = volume ]; then _paxfs_words 'ls create set rm'; else _paxfs_files -d; fi ;;
	txn:*)
		case " ${COMP_WORDS[*]:2:COMP_CWORD-2} " in
		*\ diff\ * | *\ commit\ * | *\ abort\ *) # .paxfs is in no listing
			_paxfs_words "$(_paxfs_run "$program" txn ls | awk 'NR > 1 {print $1}')"
			;;
		*\ begin\ * | *\ ls\ *) ;;
		*) _paxfs_words 'begin diff commit abort ls --' ;;
		esac
		;;
	mount:* | umount:* | slow:*) _paxfs_files -d ;;
	where:* | watch:* | backup:* | restore:*) _paxfs_files ;;
	mput:*) # KEY=@FILE is several words to readline, but @ stays with the last one
		[[ $prev == *@ ]] && mapfile -t COMPREPLY < <(compgen -P @ -f -- "$cur")
		;;
	esac
}

complete -F _paxfs paxfs
