#!/usr/bin/env bash
# profile.sh: records cmd/taskraft/cpu.pgo, by which make build and make release have the compiler
# optimise. It is not called default.pgo: vet and the tests would then compile everything twice.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
CGO_ENABLED=0 go build -trimpath -tags profile -o "$scratch/taskraft" ./cmd/taskraft

load() { "$scratch/taskraft" bench --start 3 --duration 23s "$@" >/dev/null; }
batches=(--producers 8 --batch 500 --slots 4000)
load --shape ordinary
load "${batches[@]}"
load "${batches[@]}" --shape ordinary
load "${batches[@]}" --shape keyed --queues 100
load "${batches[@]}" --keys 10000
# The steady state: finished tasks are on disk, and each new one sends an old one to the archive.
PROFILE_AFTER=70s load --shape ordinary --queues 100 --producers 16 --batch 50 --slots 2000 --warmup 65s
# With a binary that is named so, the profile has no path of this machine.
(cd "$scratch" && go tool pprof -proto -output all taskraft ./*.pprof)
cp "$scratch/all" cmd/taskraft/cpu.pgo
