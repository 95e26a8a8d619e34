#!/usr/bin/env bash
# check.sh [NAME...]: compiles the TypeScript SDK and runs its tests, with the conformance cases.
# NAMEs select test files: check.sh values steps runs tests/values.test.ts and tests/steps.test.ts.
# So does ONLY, with a path from the repository's root. The files of scripts/left-out.sh do not run.
#
# It needs bin/taskraft.
set -euo pipefail
cd "$(dirname "$0")"
../../scripts/install-tools.sh typescript
# shellcheck source=scripts/ports.sh
source ../../scripts/ports.sh
PATH=$(cd ../../.tools/bin && pwd):$PATH

# The directories stay, because the linters and go list may be walking the tree.
mkdir -p dist dist-tests
find dist dist-tests -type f -delete
node build.mjs
node node_modules/typescript/lib/tsc.js --project tests
files=(tests/*.test.ts)
if [[ -n ${ONLY:-} ]]; then
	files=("${ONLY#sdk/typescript/}")
elif (($# > 0)); then
	files=("${@/#/tests/}")
	files=("${files[@]/%/.test.ts}")
fi
TMPDIR=$(mktemp -d) # for everything that the tests write
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT

# Each file has a results file of its own, because Node's results do not name the file of a test.
status=0
for file in "${files[@]}"; do
	id=sdk/typescript/$file
	! grep -qxF "$id" <(../../scripts/left-out.sh) || continue
	reporters=(--test-reporter=spec --test-reporter-destination=stdout)
	[[ -z ${STAGE_RESULTS:-} ]] || reporters+=(--test-reporter=junit "--test-reporter-destination=$STAGE_RESULTS/$id.xml")
	echo "$id"
	../../scripts/suite.sh "$id" node --test --import ./dist-tests/exit.js "${reporters[@]}" "dist-${file%.ts}.js" || status=1
done
exit "$status"
