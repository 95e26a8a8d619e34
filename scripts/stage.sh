#!/usr/bin/env bash
# stage.sh [-group | -required] NAME COMMAND...: runs a test stage, or with -group a command that runs several.
#
# The outermost call creates the directory TEST_RESULTS, outside the clone so that it outlives it.
# Each stage keeps its output and its results in a subdirectory, STAGE_RESULTS. The outermost call
# ends with devtools/testreport, which reruns failures if TEST_GATE is set, and decides the exit
# status. An inner call only records its command's status and exits with 0. So if a group fails, the
# cause lies outside its stages, and no rerun can excuse it. The exception is a stage that is -required:
# it exits with its command's status, so that make starts no stage that depends on it.
#
# A stage that is still running after HANG_TIMEOUT (default 1h; 0 disables it) counts as hung. A group
# is stopped after RUN_TIMEOUT seconds, if that is set. Their processes get SIGQUIT, on which Go
# programs print their stacks, and later SIGKILL. This needs the timeout command. Without it, only
# go test's own timeout applies.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
group='' required='' limit=${HANG_TIMEOUT:-1h} setting=HANG_TIMEOUT grace=15
if [[ $1 == -group ]]; then
	group=yes limit=${RUN_TIMEOUT:+${RUN_TIMEOUT}s} setting=RUN_TIMEOUT grace=30 # its stages stop their own processes first
	shift
elif [[ $1 == -required ]]; then
	required=yes
	shift
fi
name=$1
shift

# make -n still runs the recipes that call make. Nothing is tested then, so there are no results.
make_letters=${MAKEFLAGS:-}
make_letters=${make_letters%% *}
[[ -z $group || $make_letters == -* || $make_letters != *n* ]] || exec "$@"

crashes=.data/crashes.log # CRASH_LOG in the Makefile
outermost=
if [[ -z ${TEST_RESULTS:-} ]]; then
	outermost=yes
	runs=${XDG_CACHE_HOME:-$HOME/.cache}/taskraft/test-results
	export TEST_RESULTS
	TEST_RESULTS=$runs/$(date +%Y%m%d-%H%M%S)-$name-$$
	mkdir -p "$TEST_RESULTS" .data || exit
	find "$runs" -mindepth 1 -maxdepth 1 -mtime +7 -exec rm -rf {} +
	: >"$crashes"
fi
export STAGE_RESULTS=$TEST_RESULTS/$name
mkdir -p "$STAGE_RESULTS" || exit

# await PID: waits for a command in the background, because a trap would wait for one in the foreground.
await() {
	local status
	trap 'interrupted=yes; kill -TERM '"$1"' 2>/dev/null' TERM HUP
	wait "$1"
	status=$?
	while kill -0 "$1" 2>/dev/null; do # a signal interrupted the wait
		wait "$1"
		status=$?
	done
	return "$status"
}

# attached COMMAND...: runs the command on the terminal, where it can ask questions and gets Ctrl-C.
attached() {
	(trap - INT QUIT && exec "$@") <&0 &
	trap 'interrupted=yes' INT QUIT
	await $!
}

# guarded COMMAND...: runs the command under the timeout. timeout leads a process group of its
# own, so Ctrl-C and other signals to this script have to be passed on.
guarded() {
	timeout --signal=QUIT --kill-after="$grace" "$limit" "$@" </dev/null &
	local child=$! status
	trap 'interrupted=yes; kill -TERM "$child" 2>/dev/null' INT
	trap 'interrupted=yes; kill -QUIT "$child" 2>/dev/null' QUIT
	await "$child"
	status=$?
	((status == 0)) || kill -KILL -- "-$child" 2>/dev/null # a shell's background jobs ignore SIGQUIT
	((status != 124 && status != 137)) || {
		echo "$name: hung: stopped after $limit ($setting)"
		return 124
	}
	return "$status"
}

interrupted=
echo "== $name" >&2
# Not a pipeline, which would wait for any process that a test has left behind.
exec 3> >(trap '' INT TERM QUIT HUP && exec tee "$STAGE_RESULTS/output.log")
copier=$!
if [[ -n $limit ]] && command -v timeout >/dev/null; then
	guarded "$@"
else
	attached "$@"
fi >&3 2>&1 3>&-
status=$?
exec 3>&-
for ((i = 0; i < 100; i++)); do
	kill -0 "$copier" 2>/dev/null || break
	sleep 0.02
done
[[ -z $interrupted ]] || exit 130
echo "$name $status $SECONDS" >>"$TEST_RESULTS/stages"

if [[ -z $outermost ]]; then
	verdict=passed
	((status == 0)) || verdict="FAILED (exit status $status)"
	echo "== $name: $verdict, $SECONDS s" >&2
	[[ -z $required ]] || exit "$status"
	exit 0
fi

[[ ! -e $crashes ]] || mv "$crashes" "$TEST_RESULTS/"
# Not go run, which would print a line of its own after the summary.
go build -o .tools/testreport ./devtools/testreport || exit
# Only CI knows that the machine has everything, so only CI fails on an unexpected skip.
[[ ${MINIMAL:-} != yes ]] || CI=
exec .tools/testreport ${TEST_GATE:+-gate "-tenth=${TENTH:-0}"} ${CI:+-strict} "-only=${ONLY:-}" ${RUN_TIMEOUT:+"-limit=$((RUN_TIMEOUT - SECONDS))s"} "$TEST_RESULTS"
