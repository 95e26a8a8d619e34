#!/usr/bin/env bash
# cost.sh: runs e2e/cost on bin/taskraft and the newest released version. Like make test-build,
# released.sh builds without profile-guided optimisation.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(awk 'END { print $1 }' scripts/releases.txt)
scripts/released.sh "bin/taskraft-$commit" "$commit"
[[ -x bin/taskraft-$commit ]] || exit 0 # released.sh has reported the skip
echo "cost: compared with release $commit" >&2
go build -o bin/cost ./e2e/cost
exec bin/cost -released "bin/taskraft-$commit"
