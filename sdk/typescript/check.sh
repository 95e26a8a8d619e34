#!/usr/bin/env bash
# check.sh [NAME...]: compiles the TypeScript SDK and runs its tests, with the conformance cases.
# NAMEs select test files: check.sh values steps runs tests/values.test.ts and tests/steps.test.ts.
# So does ONLY, with a path from the repository's root. The files of scripts/left-out.sh do not run.
#
# It needs bin/taskraft.
set -euo pipefail
cd "$(dirname "$0")"
TESTARGS=$* ../../scripts/install-tools.sh typescript-tests
# shellcheck source=scripts/ports.sh
source ../../scripts/ports.sh
PATH=$(cd ../../.tools/bin && pwd):$PATH

# The directories stay, because the linters and go list may be walking the tree.
mkdir -p dist dist-tests
find dist dist-tests -type f -delete
node build.mjs
node node_modules/typescript/lib/tsc.js --project tests
TMPDIR=$(mktemp -d) # for everything that the tests write
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT

# Each file has a results file of its own, because Node's results do not name the file of a test.
status=0
selected=$(./selected-tests.sh "$@")
while read -r -u 4 file sets; do
	id=sdk/typescript/$file
	if [[ -n $sets && ${MINIMAL:-} == yes ]]; then
		../../scripts/not-run.sh "$id (needs large npm packages)" "make sdk-typescript"
		continue
	fi
	reporters=(--test-reporter=spec --test-reporter-destination=stdout)
	[[ -z ${STAGE_RESULTS:-} ]] || reporters+=(--test-reporter=junit "--test-reporter-destination=$STAGE_RESULTS/$id.xml")
	echo "$id"
	../../scripts/suite.sh "$id" node --test --import ./dist-tests/exit.js "${reporters[@]}" "dist-${file%.ts}.js" || status=1
done 4<<<"$selected"
exit "$status"
