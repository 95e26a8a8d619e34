#!/usr/bin/env bash
# Releases the commit that is checked out for Linux, and tests the packages and images
# (e2e/package*_test.go). Root installs them on top of this machine's files, in memory only. It
# needs the module proxy and, for rpm, the packages of Debian.
set -euo pipefail
cd "$(dirname "$0")/.."
((EUID == 0)) || {
	echo "package-test: run make package-test as root, who installs the packages" >&2
	exit 1
}
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
chmod 755 "$scratch" # services of other users find their files there

# release DIR VERSION PLATFORM...: releases the commit that DIR has.
release() { (cd "$scratch/$1" && scripts/release.sh "${@:2}") >"$scratch/log" 2>&1 || { cat "$scratch/log" >&2 && exit 1; }; }

commit=$(git rev-parse HEAD)
for dir in old again new; do
	git clone --quiet --no-checkout . "$scratch/$dir"
	git -C "$scratch/$dir" checkout --quiet --detach "$commit"
done
release old v0.0.1 linux/{amd64,arm64}
release again v0.0.1 linux/{amd64,arm64}
diff "$scratch"/{old,again}/dist/SHA256SUMS || {
	echo "package-test: two releases of one commit differ" >&2
	exit 1
}
(cd "$scratch/old/dist" && sha256sum --check --quiet SHA256SUMS)

# The next version comes with another configuration.
echo '# A line of the next version.' >>"$scratch/new/deploy/package/master.yaml"
git -C "$scratch/new" -c user.name=test -c user.email=test@localhost commit --quiet --all --message next
release new v0.0.2 "linux/$(go env GOARCH)"

E2E_RELEASES="$scratch" scripts/gotest.sh -v package-test -count=1 ./e2e -run '^TestPackage'
