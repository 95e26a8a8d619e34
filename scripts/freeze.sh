#!/usr/bin/env bash
# freeze.sh COMMIT: registers a commit as a release. The commit's own code writes the logs, snapshots, data
# directories, backup store and simulator seeds that every later version must read. They are added as testdata/vN, N being its
# feature level. If an earlier release has that level, its data stays. Nothing changes unless all steps succeed.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 GOFLAGS=-trimpath
die() {
	echo "freeze: $*" >&2
	exit 1
}

[[ -n ${1:-} ]] || die "name the released commit: make freeze COMMIT=v1.1.0"
commit=$(git rev-parse --quiet --verify --short=7 "$1^{commit}") || die "$1 is not a commit"
read -r last last_level < <(tail -n 1 scripts/releases.txt)
! grep -q "^${commit:0:7}" scripts/releases.txt || die "$commit is already in scripts/releases.txt"
git merge-base --is-ancestor "$last" "$commit" || die "$commit does not descend from the last release, $last"
git merge-base --is-ancestor "$commit" HEAD || die "$commit is not in the history of this branch"

tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
git archive "$commit" | tar -x -C "$tree"
mkdir "$tree/level"
echo 'package main; import ("fmt"; "github.com/taskraft/taskraft/fsm"); func main() { fmt.Println(fsm.Level) }' >"$tree/level/main.go"
level=$(go -C "$tree" run ./level)

if ((level > last_level)); then
	packages=(fsm cluster verify/sim)
	for package in "${packages[@]}"; do
		[[ ! -e $package/testdata/v$level ]] || die "$package/testdata/v$level exists, but no release has written it: delete it"
		rm -rf "$tree/$package/testdata/v$level"
	done
	for writer in cluster/frozenrestore_test.go verify/sim/frozen_test.go; do
		[[ -e $tree/$writer ]] || cp "$writer" "$tree/$writer"
	done
	go -C "$tree" test -vet=off -count=1 -timeout 30m "${packages[@]/#/./}" -run '^TestFrozen' -freeze
	awk '$1 == "message" { name = $2 } { sub(/\/\/.*/, "") } name && / = [0-9]+/ { sub(/ = .*/, ""); print name "." $NF }' \
		"$tree/fsm/fsmpb/log.proto" >"$tree/fsm/testdata/v$level/fields.txt"
	for package in "${packages[@]}"; do
		mkdir -p "$package/testdata"
		cp -R "$tree/$package/testdata/v$level" "$package/testdata/"
	done
	go -C "$tree" build -o taskraft ./cmd/taskraft
	go test -count=1 ./e2e -run '^TestFrozenBackupStores$' -freeze-store "$tree/taskraft"
fi
echo "$commit $level" >>scripts/releases.txt
echo "freeze: $commit is released, with feature level $level. Commit the changes, and see \"Registering a release\" in CONTRIBUTING.md."
