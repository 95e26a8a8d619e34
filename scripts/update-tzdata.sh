#!/usr/bin/env bash
# Pins the newest release of the tzdata package in tools/tzdata/requirements.txt.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

.tools/tzdata/bin/python -m pip download --quiet --disable-pip-version-check --only-binary :all: --no-deps --dest "$scratch" tzdata
version=$(basename "$scratch"/tzdata-*.whl | cut -d- -f2)
sed "s/^tzdata==.*/tzdata==$version/" tools/tzdata/requirements.txt >"$scratch/requirements.txt"
cp "$scratch/requirements.txt" tools/tzdata/requirements.txt
echo "the newest tzdata is $version"
