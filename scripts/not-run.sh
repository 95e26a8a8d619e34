#!/usr/bin/env bash
# not-run.sh WHAT COMMAND: notes a part that this run leaves out, and the command that runs it, for the end of the summary.
set -euo pipefail
[[ -z ${TEST_RESULTS:-} ]] || echo "$1: $2" >>"$TEST_RESULTS/not-run"
