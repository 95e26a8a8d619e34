#!/usr/bin/env bash
# rollout.sh [FLAG...]: runs e2e/rollout beside the previous release. With TIER=all it also migrates a cluster
# of each older release. FLAGs go to e2e/rollout.
set -euo pipefail
cd "$(dirname "$0")/.."
go build -o bin/rollout ./e2e/rollout
mapfile -t releases < <(scripts/released.sh --list)
((${#releases[@]} > 0)) || exec bin/rollout -limit 15m "$@"
previous=${releases[-1]}
status=0
for commit in "${releases[@]}"; do
	[[ $commit == "$previous" || ${TIER:-} == all ]] || continue
	scripts/released.sh "bin/taskraft-$commit" "$commit"
	if [[ $commit == "$previous" ]]; then
		bin/rollout -limit 15m -released "bin/taskraft-$commit" -rounds 5 -master-rounds 5 "$@" || status=1
	else
		bin/rollout -migrate "bin/taskraft-$commit" || status=1
	fi
done
exit "$status"
