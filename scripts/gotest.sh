#!/usr/bin/env bash
# gotest.sh [-C DIR] [-v] NAME ARGUMENT...: runs go test ARGUMENT... as part of a stage
# (scripts/stage.sh), and saves the results as NAME.json for the summary. It prints one line per
# package, or with -v one line per test, and at the end the output of the tests that failed.
# ONLY='PACKAGE TEST' selects one test, and the tests of left-out.sh do not run. A package counts
# as hung after PACKAGE_TIMEOUT (default 15m).
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
cd "$root"
if [[ $1 == -C ]]; then
	cd "$2"
	shift 2
fi
format=standard-quiet
if [[ $1 == -v ]]; then
	format=testname
	shift
fi
name=$1
shift
read -r _ only <<<"${ONLY:-}"
exec "$root/scripts/suite.sh" "$name" "$root/.tools/gotestsum" --format "$format" --hide-summary=skipped --jsonfile "$STAGE_RESULTS/$name.json" -- \
	-vet=off -timeout "${PACKAGE_TIMEOUT:-15m}" -exec "'$root/scripts/gotest-exec.sh'" ${only:+"-run=^$only\$"} "$@"
