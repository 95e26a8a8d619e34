#!/usr/bin/env bash
# unit.sh [FLAG...]: runs the Go tests in random order, except e2e and devtools/tidy (make lint runs
# that). FLAGs go to go test. PACKAGES selects packages (default ./...).
#
# Packages with a single goroutine are tested without the race detector: it can find nothing there,
# and it slows the state machine down many times. All others are tested with it, which needs cgo,
# unless RACE=no. The gate also runs the tests of bulk-tests.txt without it.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
alone=(./cluster/cron ./fsm ./fsm/internal/logcodec ./fsm/internal/packed ./fsm/internal/record ./internal/input/records ./verify/equivalence ./verify/model ./verify/sim) # but for TestSnapshotIsImmutable, and RunSeeds, which has no test
# Many tests wait for much of their time, so one package more than there are CPUs runs at a time.
flags=(-shuffle=on -p "$(($(getconf _NPROCESSORS_ONLN) + 1))")
read -ra patterns <<<"${PACKAGES:-./...}"
[[ ${patterns[0]} != ./bench/* ]] || exec scripts/gotest.sh -C bench unit-bench "${flags[@]}" "${patterns[@]/#.\/bench/.}" "$@" # a module of its own
listed=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${patterns[@]}") || exit
plain=() racing=()
for package in ${listed//"$(go list -m)"/.}; do
	if [[ $package =~ ^\./(e2e|e2e/demo|e2e/workflows|devtools/tidy)$ ]]; then
		continue
	elif [[ ${RACE:-} == no || " ${alone[*]} " == *" $package "* ]]; then
		plain+=("$package")
	elif [[ $package == ./worker ]]; then # its tests wait for minutes, so it must not start last
		racing=("$package" "${racing[@]}")
	else
		racing+=("$package")
	fi
done

status=0
((${#plain[@]} == 0)) || GOGC=400 scripts/gotest.sh unit "${flags[@]}" "${plain[@]}" "$@" || status=1
[[ -n ${PACKAGES:-} || ${MINIMAL:-} == yes ]] || scripts/gotest.sh -C bench unit-bench "${flags[@]}" ./... "$@" || status=1
[[ ${RACE:-} != no ]] || exit "$status"
if [[ -n ${TEST_GATE:-} ]]; then
	mapfile -t bulk < <(printf '%s\n' "${racing[@]}" | grep -Fxf <(awk '/^[^#]/ { print "./" $1 }' scripts/bulk-tests.txt))
	((${#bulk[@]} == 0)) || BULK_TESTS=only scripts/gotest.sh unit-bulk "${flags[@]}" "${bulk[@]}" || status=1
	export BULK_TESTS=none
fi
# With the race detector a program sleeps for a second before it exits, and tests start hundreds.
export GORACE="atexit_sleep_ms=0 ${GORACE-}" CGO_ENABLED=1
[[ " ${plain[*]} " != *" ./fsm "* ]] ||
	scripts/gotest.sh unit-race-fsm -race "${flags[@]}" -run '^TestSnapshotIsImmutable$' ./fsm || status=1
((${#racing[@]} == 0)) || scripts/gotest.sh unit-race -race "${flags[@]}" "${racing[@]}" "$@" || status=1
exit "$status"
