#!/usr/bin/env bash
# Seeds one bug after the other (build tag mutant) and looks whether it is found: in the
# state machine by its simulator or an equivalence test, in the masters and the SDK by the simulator of clusters.
# All must be found, and nothing where there is no bug. Arguments: the bugs to seed; without
# them all are.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# id, then the bug; S… is the statement of docs/internals/invariants.md that it breaks, W… a word
# that has no statement of its own, B… one of docs/guides/broadcast.md.
mutants=(
	'none|no bug at all'
	'M3|an entry is dropped when a snapshot is restored'
	'M5|a completion ignores its fence'
	'M6|the fence is not raised when a task is assigned again'
	'M12|the table reads a clock of its own'
	'M13|the choice of a task follows the order of a map'
	'M14|request ids are lost with a snapshot'
	'M15|lost workers are not counted'
	'M16|a schedule fires again under a new leader'
	'M17|a fire time that passed while nobody led is missed'
	'M18|a late worker overwrites the result'
	'M19|a cancelled task stays ready'
	'M25|retention deletes a task that has not ended'
	'M26|the sign of a priority is lost'
	'S3|other content under one request id is taken for a repeat'
	'S8|one attempt more than allowed'
	'S9|one task more of a concurrency key than allowed'
	'S10|the back-off does not grow'
	'S11|a dormant schedule fires'
	'S16|what follows a batch is submitted once more when it finishes again'
	'S20|a unique key is free while its task runs'
	'S25|a called task forgets its steps when it is retried'
	'S26|retention removes the inputs of an unfinished task'
	'S27|a task gives up its turn during its backoff'
	'S27b|a retried or moved child keeps the turn of its caller'
	'S28|an older version of a debounced task can be retried'
	'S34|a late retry ignores a failed parent whose record is gone'
	'S35|child tasks ignore the limits of their queue'
	'S36|a cascade takes one entry, however large it is'
	'S37|a retried child ignores the limit of its fan-out'
	'S38|steps and signals can be moved into any queue'
	'S45|a task whose kept handler is gone stays suspended'
	'S46|a task succeeds although a signal is pending'
	'S58|a cancelled saga does not compensate'
	'S59|a late signal-with-start is dropped'
	'S47|a task returns to the worker that it avoids'
	'S49|an attempt that is handed back keeps its uploads'
	'S49b|steps do not keep their blobs'
	'S49c|a worker that cannot read blobs gets tasks with some'
	'S54|an outdated or deleted record is loaded from the archive'
	'S54b|a task that is loaded from the archive forgets its steps'
	'S50|the limits of a queue leave out large values'
	'L1|no tick is due at the end of a hold'
	'W1|a new process of a drained worker gets tasks'
	'W2|a sweep passes over what runs'
	'W3|a retry takes the unique key of a task that lives'
	'W4|between queues waiting counts for nothing'
	'W5|a queue that had nothing catches up with its share'
	'W7|a signal by key passes the version that waits for it'
	'B1|a late joiner is not told'
	'B2|a broadcast succeeds with one acknowledgement too few'
	'B3|a worker with all slots in use is not told'
)

# The same for verify/equivalence, with the comparison that must fail.
comparisons=(
	'none|no bug at all|Test'
	'S53|a history only names the large results of its children|TestSmallAndLargeValues'
	'S53b|a child can be deleted while its caller reads it|TestNewAndFinalizedCluster'
	'M14|request ids are lost with a snapshot|TestUninterruptedAndRestored'
	'S51|the result of an attempt is rejected for lack of room|TestAmpleAndScarceCapacity'
	'S51b|a queue without room waits for one task forever|TestAmpleAndScarceCapacity'
	'S51c|waiting for the disk uses up the timeout|TestAmpleAndScarceCapacity'
	'S52|one queue can take all the room|TestAmpleAndScarceCapacity'
	'S52b|a queue erases the results of a smaller one|TestAmpleAndScarceCapacity'
	'S56|a longer retention leaves existing tasks out|TestLifetimesWithOtherSettings'
	'S56b|the limit over all queues takes from the smallest|TestLifetimesWithGreedyNeighbours'
	'S56c|a neighbour pushes values into a full archive|TestLifetimesWithGreedyNeighbours'
	'C3|the index cache omits keys that are expiring|TestUninterruptedAndRestarted'
)

# The same in the masters and in the SDK, for the simulator of clusters.
clusters=(
	'none|no bug at all'
	'M1|a report is answered before it is committed'
	'M2|the log is not synced'
	'M4|the names of the log'"'"'s files are not synced'
	'M7|sessions live by the wall clock'
	'M8|a new leader does not give sessions their time'
	'M9|a read asks no majority whether its master still leads'
	'M10|a read does not wait for what its reader has seen'
	'M11|a new leader serves before its first entry is applied'
	'M20|the SDK repeats a call without its number'
	'M20b|the SDK makes no pause when it is redirected in a circle'
	'M21|checksums of the log are not looked at'
	'M22|a master whose disk was lost has its old id'
	'M23|nobody looks how long a write takes'
	'M24|the SDK repeats a submit of unknown outcome without its request id'
	'M27|heartbeats go past Raft'"'"'s main loop'
	'W6|a snapshot is installed whatever the log has already'
)

missed=0
wanted=" $* "

# chosen ID: whether this bug is to be seeded.
chosen() { [[ $wanted == '  ' || $wanted == *" $1 "* ]]; }

# judge ID WHAT FOUND STATUS prints what was found.
judge() {
	local verdict="FOUND $3"
	if [[ $1 == none ]]; then
		verdict=${3:-nothing found, as it should be}
		[[ -z $3 ]] || missed=1
	elif [[ -z $3 ]]; then
		verdict=MISSED missed=1
		(($4 == 0)) || verdict+=" (the simulator exited with status $4) $(head -n 1 "$scratch/out")"
	fi
	printf 'mutants: %-4s %-55s %s\n' "$1" "$2" "$verdict"
}

# seed OUTPUT prints the first seed that failed, and why, or how the program died of
# one, in one short line. Nothing else counts as found: a run also fails that was never
# in some situation, or took too long.
seed() {
	sed -n 's/^sim[a-z-]*: FAILED \(seed .*\)/\1/p; /^panic: test timed out/d; /^panic: /p' "$1" | head -n 1 | cut -c1-110
}

for id in "$@"; do
	printf '%s\n' "${mutants[@]}" "${comparisons[@]}" "${clusters[@]}" | cut -d'|' -f1 | grep -xF -- "$id" >/dev/null || {
		echo "mutants: there is no mutant $id; the list is in scripts/mutants.sh" >&2
		exit 2
	}
done

module=github.com/taskraft/taskraft
for line in "${mutants[@]}"; do
	IFS='|' read -r id what <<<"$line"
	chosen "$id" || continue
	go build -tags mutant -ldflags "-X $module/fsm/internal/base.mutant=$id" -o "$scratch/simulate" ./verify/sim/simulate
	status=0
	seeds=200 # a run ends with the first that fails
	[[ $id != none ]] || seeds=40
	# The limit is in CPU time. By the clock, a busy machine would look like an endless loop.
	(ulimit -t 180 && exec "$scratch/simulate" -first 1 -seeds "$seeds" -for 0s -first-failure) >"$scratch/out" 2>&1 || status=$?
	found=$(seed "$scratch/out")
	((status != 137)) || found=${found:-it never came to an end}
	[[ $id != none ]] || ((status == 0)) || found=${found:-exit status $status}
	judge "$id" "$what" "$found" "$status"
done
for line in "${comparisons[@]}"; do
	IFS='|' read -r id what test <<<"$line"
	chosen "$id" || continue
	go test -c -tags mutant -ldflags "-X $module/fsm/internal/base.mutant=$id" -o "$scratch/equivalence" ./verify/equivalence
	status=0
	"$scratch/equivalence" -test.run "^$test" -seeds 30 >"$scratch/out" 2>&1 || status=$?
	judge "$id" "$what" "$(grep -m 1 -o 'seed [0-9]* differs' "$scratch/out")" "$status"
	[[ $id != none ]] || ((status == 0)) || missed=1
done
for line in "${clusters[@]}"; do
	IFS='|' read -r id what <<<"$line"
	chosen "$id" || continue
	go test -c -tags mutant -ldflags "-X $module/cluster/mutant.name=$id -X $module/internal/calls/leaderconn.mutant=$id" -o "$scratch/clustersim" ./verify/sim/clustersim
	status=0
	seeds=200 # a run ends with the first that fails
	[[ $id != W6 ]] || seeds=600 # snapshots that come late are rare
	[[ $id != none ]] || seeds=40
	# CPU time again. The timeout only ends a deadlock, which uses none.
	(ulimit -t 2400 && exec "$scratch/clustersim" -test.run TestSeeds -test.timeout 2h -first 1 -seeds "$seeds" -failures 1) >"$scratch/out" 2>&1 || status=$?
	found=$(seed "$scratch/out")
	[[ $id != none ]] || ((status == 0)) || found=${found:-exit status $status}
	judge "$id" "$what" "$found" "$status"
done
exit "$missed"
