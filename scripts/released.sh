#!/usr/bin/env bash
# released.sh: the released versions, whose data must open in every later version. The APIs and workers of
# the newest must keep working too. scripts/releases.txt lists them, and scripts/freeze.sh adds one. They come from this
# repository's history, which a shallow clone lacks.
#
#   released.sh --list         prints the released commits that this clone has, oldest first, and
#                              reports the others as skipped
#   released.sh --previous     prints the newest of those
#   released.sh --tree COMMIT  unpacks its files under .tools/released, and prints the directory
#   released.sh FILE [COMMIT]  builds its binary into FILE (default: of the oldest release)
set -euo pipefail
cd "$(dirname "$0")/.."
read -ra releases <<<"$(awk '!/^#/ { printf "%s ", $1 }' scripts/releases.txt)"

present() {
	git cat-file -e "$1^{commit}" 2>/dev/null && return
	scripts/skipped.sh "release $1" "this clone lacks the commit: run git fetch --unshallow"
	return 1
}

tree() {
	local dir=$PWD/.tools/released/$1
	if [[ ! -d $dir ]]; then
		mkdir -p "$dir.$$/$1"
		git archive "$1" | tar -x -C "$dir.$$/$1"
		mv "$dir.$$/$1" "${dir%/*}" 2>/dev/null || [[ -d $dir ]] # another stage may have been first
		rm -rf "$dir.$$"
	fi
	echo "$dir"
}

case ${1:?give --list, --previous, --tree COMMIT, or the name of the binary to build} in
--list) for commit in "${releases[@]}"; do ! present "$commit" || echo "$commit"; done ;;
--previous) scripts/released.sh --list | tail -n 1 ;;
--tree) tree "$2" ;;
*)
	commit=${2:-${releases[0]}}
	out=$(realpath -m "$1")
	[[ $(cat "$out.commit" 2>/dev/null) != "$commit" || ! -x $out ]] || exit 0
	present "$commit" || exit 0
	dir=$(tree "$commit")
	CGO_ENABLED=0 go -C "$dir" build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$commit" -o "$out" ./cmd/taskraft
	echo "$commit" >"$out.commit"
	;;
esac
