#!/usr/bin/env bash
# sim-released.sh SEEDS [FIRST]: the simulators of the newest release and of the working tree each write the logs
# of new seeds at the release's feature level, and the other version must derive the same states from them.
set -euo pipefail
cd "$(dirname "$0")/.."
seeds=$1 first=${2:-$RANDOM$RANDOM}
read -r commit level < <(tail -n 1 scripts/releases.txt)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir "$scratch/tree"
git archive "$commit" | tar -x -C "$scratch/tree"
cp verify/sim/frozen_test.go "$scratch/tree/verify/sim/"
go -C "$scratch/tree" test -vet=off -c -o "$scratch/released" ./verify/sim
go test -vet=off -c -o "$scratch/current" ./verify/sim

export GOGC=400
for pair in released:current current:released; do
	writer=${pair%:*} reader=${pair#*:}
	echo "sim-released: $seeds seeds from $first at level $level, written by the $writer version and applied by the $reader one"
	"$scratch/$writer" -test.run FrozenSeeds -dir "$scratch/$writer-seeds" -freeze -level "$level" -first "$first" -seeds "$seeds" \
		"-released=$([[ $writer == released ]] && echo true || echo false)"
	"$scratch/$reader" -test.run FrozenSeeds -dir "$scratch/$writer-seeds"
done
