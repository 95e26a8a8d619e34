#!/usr/bin/env bash
# gotest-exec.sh BINARY [ARGUMENT...]: runs a test binary for go test -exec, with what differs between
# packages: the tests of left-out.sh are skipped, and the race detector gets the package's suppressions.
# BULK_TESTS=only runs only the tests of bulk-tests.txt, and BULK_TESTS=none skips them.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd -P)
package=$(pwd -P)

# Turns this package's lines of a list of tests into a pattern. Each element of a subtest's path is a pattern of its own.
pattern() { awk -v package="${package#"$root"/}" '$1 == package { gsub("/", "$/^", $2); printf "%s^%s$", separator, $2; separator = "|" }'; }

skip=$({
	"$root/scripts/left-out.sh"
	[[ ${BULK_TESTS:-} != none ]] || cat "$root/scripts/bulk-tests.txt"
} | pattern)
only=
[[ ${BULK_TESTS:-} != only ]] || only=$(pattern <"$root/scripts/bulk-tests.txt")

# A program that cannot read the file exits, and the tests of some other packages start programs in a sandbox.
file=$PWD/testdata/race-suppressions.txt
[[ ! -f $file ]] || export GORACE="suppressions='$file' ${GORACE-}"
exec "$1" ${skip:+"-test.skip=$skip"} ${only:+"-test.run=$only"} "${@:2}"
