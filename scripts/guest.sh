#!/usr/bin/env bash
# guest.sh [FLAG...]: packages bin/taskraft, puts the package on the disk of a Debian guest, and runs e2e/guest with
# the flags. It needs root on amd64. The guest's base system and kernel are kept with the other tools.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/tool-cache.sh
source scripts/tool-cache.sh
if ((EUID != 0)) || [[ $(go env GOOS)/$(go env GOARCH) != linux/amd64 ]]; then
	echo "guest: run make guest as root, on Linux for amd64" >&2
	exit 1
fi

suite=bookworm
packages=systemd-sysv,libpam-systemd,dbus,procps
kernel=linux-image-cloud-amd64 # it has NVMe and ext4 built in, so it boots without an initrd

install_base() {
	local image
	mkdir -p "$2"
	unshare --mount debootstrap --variant=minbase --include=$packages $suite "$2/root" >"$2/debootstrap.log"
	image=$(apt-cache depends $kernel | sed -n 's/.*Depends: \(linux-image.*\)/\1/p')
	(cd "$2" && apt-get -qq -o APT::Sandbox::User=root download "$image")
	dpkg --fsys-tarfile "$2"/*.deb | tar --extract --to-stdout --wildcards './boot/vmlinuz*' >"$2/kernel"
	rm "$2"/*.deb "$2/root"/var/cache/apt/archives/*.deb
}
pins="$suite $packages $kernel"
use guest "$pins" || with_cache_locked provide guest "$pins" install_base

dir=$PWD/.data/guest
rm -rf "$dir"
mkdir -p "$dir/files"
cp -a .tools/guest/{root,kernel} "$dir"

scripts/release-files.sh v0.0.1 bin/taskraft "$dir/files"
cp bin/taskraft "$dir/files"
GOBIN=$dir go -C tools/release install github.com/goreleaser/nfpm/v2/cmd/nfpm
PATH=$dir:$PATH SOURCE_DATE_EPOCH=$(date +%s) scripts/package.sh v0.0.1 amd64 "$dir/files" "$dir"
mv "$dir"/*.deb "$dir/root/opt/taskraft.deb"

install e2e/guest/inside.sh "$dir/root/usr/local/bin/"
printf '[Service]\nExecStart=/usr/local/bin/inside.sh serve\n' >"$dir/root/etc/systemd/system/steps.service"
ln -s ../steps.service "$dir/root/etc/systemd/system/multi-user.target.wants/"
mke2fs -q -t ext4 -d "$dir/root" "$dir/disk" 8G >/dev/null

# An emulated CPU has no speed to spare: beside other load, its masters would miss their timeouts.
nice -n -15 go run ./e2e/guest -dir "$dir" "$@"
rm -rf "$dir"
