# shellcheck shell=bash
# The cache of installed tools that all clones of one user share. scripts/install-tools.sh sources this file.
#
# A set of tools has a NAME, and PINS: a text with its versions. Each pair has a directory of its own, which
# is complete once it has the file "pins". A clone reaches it through the link .tools/NAME.
tool_cache=${XDG_CACHE_HOME:-$HOME/.cache}/taskraft/tools

# cached NAME PINS: prints the set's directory.
cached() {
	local sum
	sum=$(cksum <<<"$2")
	echo "$tool_cache/$1-${sum%% *}"
}

# link_as LINK TARGET: leaves a correct link alone, because another stage may be using it.
link_as() {
	[[ ! $1 -ef $2 ]] || return 0
	[[ -L $1 ]] || rm -rf "$1"
	ln -sfn "$2" "$1"
}

# link_into DIR TARGET...: links to each target that exists, under its own name.
link_into() {
	local target
	for target in "${@:2}"; do
		[[ ! -e $target ]] || link_as "$1/${target##*/}" "$target"
	done
}

# use NAME PINS: links the set into this clone, and fails if it is not installed.
use() {
	local dir
	dir=$(cached "$1" "$2")
	[[ -f $dir/pins && $(<"$dir/pins") == "$2" ]] && touch "$dir" && link_as ".tools/$1" "$dir"
}

# provide NAME PINS INSTALLER [ARGUMENT...]: runs INSTALLER NAME DIR [ARGUMENT...], and links the result. The set
# is installed in its final place, because virtual environments cannot be moved.
provide() {
	local dir
	dir=$(cached "$1" "$2")
	rm -rf "$dir"
	"$3" "$1" "$dir" "${@:4}" </dev/null >&2
	echo "$2" >"$dir/pins"
	use "$1" "$2"
}

# with_cache_locked COMMAND...: removes the sets that were not used for 30 days, and runs the command. Other
# installations wait meanwhile, except on macOS, which has no flock.
with_cache_locked() {
	mkdir -p "$tool_cache"
	{
		if command -v flock >/dev/null && ! flock --nonblock 9; then
			echo "install-tools: waiting for another installation into $tool_cache" >&2
			flock 9
		fi
		find "$tool_cache" -mindepth 1 -maxdepth 1 -type d -mtime +30 -exec rm -rf {} +
		"$@" 9>&-
	} 9>"$tool_cache/lock"
}
