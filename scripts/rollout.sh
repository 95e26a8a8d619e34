#!/usr/bin/env bash
# rollout.sh [FLAG...]: runs e2e/rollout beside the newest released version, or with TIER=all once beside
# each. FLAGs go to e2e/rollout.
set -euo pipefail
cd "$(dirname "$0")/.."
go build -o bin/rollout ./e2e/rollout
mapfile -t releases < <(scripts/released.sh --tier)
((${#releases[@]} > 0)) || exec bin/rollout -limit 15m "$@"
status=0
for commit in "${releases[@]}"; do
	echo "rollout: beside release $commit" >&2
	scripts/released.sh "bin/taskraft-$commit" "$commit"
	level=$(sed -n "s/^$commit //p" scripts/releases.txt)
	bin/rollout -limit 15m -released "bin/taskraft-$commit" -released-level "$level" -rounds 5 -master-rounds 5 "$@" || status=1
done
exit "$status"
