#!/usr/bin/env bash
# release-files.sh VERSION BINARY DIR: writes the files that a release has on every platform into DIR: manual pages,
# shell completion and the licence. BINARY must run on this machine.
set -euo pipefail
cd "$(dirname "$0")/.."
version=$1 binary=$2 dir=$3
mkdir -p "$dir"/{man/man1,completion}
go run -trimpath ./cmd/taskraft/internal/man "$version" "$dir/man/man1"
for shell in bash zsh fish powershell; do
	"$binary" completion "$shell" >"$dir/completion/taskraft.$shell"
done
cp LICENSE README.md CHANGELOG.md "$dir"
