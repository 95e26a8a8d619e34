#!/usr/bin/env bash
# Fills dist/ with a release of the commit that is checked out:
#   taskraft_VERSION_OS_ARCH.tar.gz   the binary, manual pages, completion; a zip for Windows
#   ….cdx.json                        what each binary is made of (CycloneDX)
#   ….deb, ….rpm                      packages for Linux, by scripts/package.sh
#   taskraft_VERSION_image….tar       container images, by scripts/image.sh
#   taskraft-VERSION.tgz              the Helm chart, by scripts/chart.sh
#   ….whl, taskraft-…-VERSION.tgz     the Python and npm packages and their libraries, by scripts/sdk-packages.py
#   taskraft.rb                       a Homebrew formula
#   SHA256SUMS                        of all these, and SHA256SUMS.minisig if MINISIGN_KEY names a key
# Two runs on one commit give the same bytes, wherever they run.
#
#   scripts/release.sh v1.0.0 [OS/ARCH...]
set -euo pipefail
cd "$(dirname "$0")/.."

version=${1:-}
if [[ ! $version =~ ^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]]; then
	echo "release: want a version like v1.0.0, got '$version': make release VERSION=v1.0.0" >&2
	exit 2
fi
platforms=("${@:2}")
((${#platforms[@]} > 0)) || platforms=({linux,darwin,windows}/{amd64,arm64})
if [[ -n $(git status --porcelain) ]]; then
	echo "release: there are changes that are not committed: the release would not be that of a commit" >&2
	exit 1
fi

SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH CGO_ENABLED=0 TZ=UTC LC_ALL=C
umask 022
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
rm -rf dist
mkdir -p dist "$scratch/bin"

scripts/install-tools.sh release
(cd tools/release && GOBIN="$scratch/bin" go install tool)
export PATH="$scratch/bin:$PWD/.tools/bin:$PATH"

# What is the same for all platforms.
common="$scratch/common"
go build -trimpath -o "$scratch/taskraft" ./cmd/taskraft
scripts/release-files.sh "$version" "$scratch/taskraft" "$common"

images=() binaries=()
for platform in "${platforms[@]}"; do
	os=${platform%/*} arch=${platform#*/}
	name="taskraft_${version#v}_${os}_$arch" binary=taskraft
	[[ $os == windows ]] && binary=taskraft.exe
	echo "release: $name" >&2
	mkdir "$scratch/$name"
	cp -r "$common"/. "$scratch/$name"
	GOOS=$os GOARCH=$arch go build -trimpath -pgo cmd/taskraft/cpu.pgo -ldflags "-s -w -X main.version=$version" -o "$scratch/$name/$binary" ./cmd/taskraft
	cyclonedx-gomod bin -json -noserial -notimestamp -version "$version" -output "dist/$name.cdx.json" "$scratch/$name/$binary" 2>"$scratch/sbom.log" ||
		{ cat "$scratch/sbom.log" >&2 && exit 1; }
	find "$scratch/$name" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
	find "$scratch/$name" -type f -exec chmod 0644 {} +
	chmod 0755 "$scratch/$name/$binary"
	if [[ $os == windows ]]; then
		(cd "$scratch" && python3 -m zipfile -c "$OLDPWD/dist/$name.zip" "$name")
	else
		tar -C "$scratch" --sort=name --owner=0 --group=0 --numeric-owner --format=gnu -cf - "$name" | gzip -n9 >"dist/$name.tar.gz"
	fi
	binaries+=("$platform=$scratch/$name/$binary")
	if [[ $os == linux ]]; then
		scripts/package.sh "$version" "$arch" "$scratch/$name" dist
		images+=("$arch=$scratch/$name/$binary")
	fi
done
((${#images[@]} == 0)) || scripts/image.sh "$version" dist "${images[@]}"

.tools/venv/bin/python -B scripts/sdk-packages.py "$version" dist "${binaries[@]}"
scripts/chart.sh "$version" dist
scripts/formula.sh "$version" dist >"$scratch/taskraft.rb"
[[ ! -s $scratch/taskraft.rb ]] || cp "$scratch/taskraft.rb" dist/

(cd dist && sha256sum -- * >"$scratch/sums" && mv "$scratch/sums" SHA256SUMS)
if [[ -n ${MINISIGN_KEY:-} ]]; then
	minisign -S -s "$MINISIGN_KEY" -m dist/SHA256SUMS -t "Taskraft $version"
else
	echo "release: not signed: MINISIGN_KEY names no key" >&2
fi
ls -l dist >&2
