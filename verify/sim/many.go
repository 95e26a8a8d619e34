package sim

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Plan selects the seeds to run. They start at First, and continue for the duration For and for at
// least Least seeds. Jobs seeds run concurrently.
type Plan struct {
	First, Least uint64
	For          time.Duration
	Jobs         int
	Failures     int // stop after this many failed seeds
}

// Summary is the combined result of many seeds.
type Summary struct {
	Seeds, Entries uint64
	Simulated      time.Duration
	Took           time.Duration
	Failures       []Report
	Cover          Coverage
	Complete       bool // enough seeds have run to expect full coverage
}

// A run of minSeedsForCoverage seeds must reach every situation in mustReach. The rarest situations
// occur once in about a hundred seeds, so a run that has missed one continues until it reaches it,
// for up to maxSeedsForCoverage seeds.
const (
	minSeedsForCoverage = 200
	maxSeedsForCoverage = 10 * minSeedsForCoverage
)

// RunSeeds runs seeds until the plan is complete or too many have failed.
func RunSeeds(p Plan) *Summary {
	start := time.Now()
	sum := &Summary{Cover: make(Coverage)}
	var mu sync.Mutex
	next := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		sum.Complete = sum.Seeds >= minSeedsForCoverage
		done := sum.Seeds >= p.Least && time.Since(start) >= p.For
		if len(sum.Failures) >= p.Failures || (done && (sum.Seeds >= maxSeedsForCoverage || len(sum.Missed()) == 0)) {
			return 0, false
		}
		sum.Seeds++
		return p.First + sum.Seeds - 1, true
	}
	var wg sync.WaitGroup
	for range max(1, p.Jobs) {
		wg.Go(func() {
			for {
				seed, ok := next()
				if !ok {
					return
				}
				r := Run(seed, nil)
				mu.Lock()
				sum.add(r)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	sum.Took = time.Since(start)
	return sum
}

func (s *Summary) add(r Report) {
	s.Entries += r.Entries
	s.Simulated += time.Duration(r.Simulated)
	for name, n := range r.Cover {
		s.Cover[name] += n
	}
	if r.Err != nil {
		s.Failures = append(s.Failures, r)
	}
}

// Missed returns the required situations that no seed has reached. It returns nil unless s.Complete
// is set.
func (s *Summary) Missed() (names []string) {
	if !s.Complete {
		return nil
	}
	must := mustReach
	if s.Seeds >= minSeedsForLargeCoverage {
		must = slices.Concat(must, mustReachWithLargeWork)
	}
	for _, name := range must {
		if s.Cover[name] == 0 {
			names = append(names, name)
		}
	}
	return names
}

// Failed reports whether a seed has failed, or a required situation was never reached.
func (s *Summary) Failed() bool { return len(s.Failures)+len(s.Missed()) > 0 }

// Print writes the summary, and the commands that reproduce the failed seeds. If cover is set, it
// includes the coverage counts.
func (s *Summary) Print(w io.Writer, cover bool) {
	s.printPairs(w, cover)
	if cover {
		for _, name := range slices.Sorted(maps.Keys(s.Cover)) {
			if !strings.Contains(name, pairSeparator) {
				fmt.Fprintf(w, "  %-40s %d\n", name, s.Cover[name])
			}
		}
	}
	reached := slices.DeleteFunc(slices.Concat(mustReach, mustReachWithLargeWork), func(name string) bool { return s.Cover[name] == 0 })
	fmt.Fprintf(w, "sim: %d seeds in %.1f s (%.1f seeds/s), %d entries, %.1f simulated hours, %d of %d situations reached\n",
		s.Seeds, s.Took.Seconds(), float64(s.Seeds)/s.Took.Seconds(), s.Entries, s.Simulated.Hours(),
		len(reached), len(mustReach)+len(mustReachWithLargeWork))
	for _, r := range s.Failures {
		fmt.Fprintf(w, "sim: FAILED seed %d: %v\n", r.Seed, r.Err)
		fmt.Fprintf(w, "sim:   again: go run ./verify/sim/simulate -seed %d -trace\n", r.Seed)
	}
	if missed := s.Missed(); len(missed) > 0 {
		fmt.Fprintf(w, "sim: FAILED: never reached: %s\n", strings.Join(missed, ", "))
	}
}

// minSeedsForLargeCoverage is enough seeds to run every kind of large batch and broadcast (see
// large.go), and some kinds more than once.
const minSeedsForLargeCoverage = 1000

// mustReachWithLargeWork lists the situations that only the seeds with a large batch or broadcast
// reach.
var mustReachWithLargeWork = []string{
	"left to ticks: records of a batch", "left to ticks: a cancelled batch", "left to ticks: a bulk retry", "left to ticks: a sweep",
	"left to ticks: children", "left to ticks: an audience", "left to ticks: cancelled targets", "left to ticks: retried targets",
}

// mustReach lists the situations that a run of many seeds must reach.
var mustReach = []string{
	"message lost", "message doubled", "message late", "leader died", "worker died", "worker frozen", "session silent",
	"entry of a dead leader", "table restored", "snapshot installed", "tables compared", "clock jumped", "said again", "call echoed", "call number reused",
	"submit ACCEPTED", "submit EXISTING", "submit REQUEST_ID_CONFLICT", "submit CALL_FORGOTTEN",
	"assign got tasks", "assign NO_SESSION", "update_session got tasks", "update_session NO_SESSION",
	"open_session ACCEPTED", "open_session got tasks", "open_session aborts", "open_session BOOT_REPLACED", "open_session WORKER_ID_IN_USE",
	"close_session ACCEPTED", "expire_session ACCEPTED", "expire_session NO_SESSION",
	"complete ACCEPTED", "complete DUPLICATE", "complete CONFLICT", "complete STALE_TIMED_OUT", "complete STALE_REASSIGNED",
	"complete ALREADY_TERMINAL", "complete TASK_CANCELLED", "complete FORGOTTEN", "complete UNKNOWN_TASK",
	"fail ACCEPTED", "fail DUPLICATE", "fail CONFLICT", "fail STALE_TIMED_OUT", "fail STALE_REASSIGNED", "fail TASK_CANCELLED",
	"release ACCEPTED", "release CONFLICT", "release STALE_TIMED_OUT", "release DUPLICATE",
	"cancel ACCEPTED", "cancel DUPLICATE", "cancel ALREADY_TERMINAL", "cancel FORGOTTEN", "cancel UNKNOWN_TASK",
	"kill ACCEPTED", "kill DUPLICATE", "kill ALREADY_TERMINAL", "kill FORGOTTEN", "kill UNKNOWN_TASK", "kill NOT_WAITING",
	"archived retry ACCEPTED", "archived retry FORGOTTEN", "archived retry NOT_CHANGEABLE", "archived retry NOT_TERMINAL",
	"twins: archived retry ACCEPTED", "twins: archived retry ABANDONED", "twins: archived retry PARENT_FAILED",
	"retry ACCEPTED", "retry NOT_TERMINAL", "retry FORGOTTEN", "tick ACCEPTED", "set_queue ACCEPTED", "set_queue AGEING_SHARED", "turn of a key taken",
	"set_schedule ACCEPTED", "set_schedule EXISTING", "set_schedule SCHEDULE_EXISTS",
	"pause_schedule ACCEPTED", "pause_schedule DUPLICATE", "pause_schedule NO_SCHEDULE",
	"delete_schedule ACCEPTED", "delete_schedule NO_SCHEDULE",
	"trigger_schedule ACCEPTED", "trigger_schedule NO_SCHEDULE", "trigger_schedule SCHEDULE_BUSY", "trigger_schedule UNIQUE_KEY_TAKEN",
	"fire ACCEPTED", "fire FIRE_STALE", "fire FIRE_REFUSED", "fire NO_SCHEDULE", "fire SCHEDULE_BUSY", "fire UNIQUE_KEY_TAKEN",
	"fired by a new leader again", "misfire left out", "misfire caught up", "fired at the end of a gap", "cancelled by its schedule",
	"submit REPLACED", "submit UNIQUE_KEY_TAKEN", "unique key taken", "unique key free at the start", "retry UNIQUE_KEY_TAKEN",
	"submit_batch ACCEPTED", "submit_batch EXISTING", "submit_batch REQUEST_ID_CONFLICT", "submit_batch UNIQUE_KEY_TAKEN",
	"open_batch ACCEPTED", "open_batch EXISTING", "stage_batch ACCEPTED", "stage_batch DUPLICATE", "stage_batch REQUEST_ID_CONFLICT",
	"stage_batch NO_BATCH", "commit_batch ACCEPTED", "commit_batch EXISTING", "commit_batch REQUEST_ID_CONFLICT",
	"commit_batch UNIQUE_KEY_TAKEN", "commit_batch NO_BATCH", "cancel_batch ACCEPTED", "cancel_batch DUPLICATE",
	"cancel_batch ALREADY_TERMINAL", "cancel_batch NO_BATCH", "submit NO_PARENT", "submit_batch NO_PARENT", "submit_batch DEPENDENCY_CYCLE",
	"stage_batch NO_PARENT", "commit_batch DEPENDENCY_CYCLE", "ready after its parents", "cancelled with its parent",
	"delete TASK_AWAITED", "batch finished", "followed a batch", "followed a task",
	"forget_requests ACCEPTED", "request ids forgotten", "submit TOO_LATE", "delete ACCEPTED", "delete BATCH_UNFINISHED", "delete NOT_TERMINAL", "delete FORGOTTEN",
	"drain_worker ACCEPTED", "drain_worker DUPLICATE", "drain_worker NO_WORKER",
	"remove_worker ACCEPTED", "remove_worker WORKER_BUSY", "remove_worker NO_WORKER",
	"swept", "retried in bulk", "left dead by a bulk retry",
	"finalize ACCEPTED", "set_lock ACCEPTED", "set_retention ACCEPTED", "record removed over all queues", "delete_queue ACCEPTED", "delete_queue QUEUE_IN_USE", "delete_queue NO_QUEUE", "idle queue removed",
	"empty batch finished", "dependent retried", "dependent retried in bulk", "retry PARENT_FAILED", "schedule replaced during a pause",
	"broadcast opened", "broadcast opened when its time had come", "broadcast in a batch", "broadcast of a schedule",
	"broadcast acknowledged", "broadcast acknowledged by enough", "broadcast acknowledged by all at its deadline",
	"broadcast dead of no_targets", "broadcast dead of too_few_targets", "broadcast dead of not_acknowledged", "broadcast dead of deadline",
	"broadcast cancelled with its targets", "broadcast retried for its targets", "broadcast retried with a new audience",
	"broadcast deleted with its targets", "late joiner", "late joiner after enough",
	"target beside full slots", "target at a drained worker", "target acked", "target retried", "target taken back",
	"target given to a new process", "target dead of max_attempts", "target cancelled: gone", "target cancelled: deadline",
	"attached with kinds", "started where its kind runs", "started beside what is refused",
	"started beside a stuck slot", "handed back: cannot_run", "handed back: unwell", "failed because workers were unwell",
	"lost with a worker that had said so", "started with the last of an amount", "started where room is made",
	"set_token ACCEPTED", "set_token DUPLICATE", "set_token TOKEN_EXISTS", "remove_token ACCEPTED", "token expired", "line of a token expired",
	"submit KEY_TAKEN", "submit TOKEN_CHANGED", "open_session OTHER_TOKEN", "update_session OTHER_TOKEN", "complete OTHER_TOKEN",
	"session ended with its token's right", "returned with its worker's right", "schedule paused with its token",
	"set_issuer ACCEPTED", "set_issuer ISSUER_CHANGED", "remove_issuer ACCEPTED", "set_token NO_ISSUER", "logout ACCEPTED", "logout NO_TOKEN",
	"login ACCEPTED", "login DUPLICATE", "login NO_ISSUER", "login NOT_PERMITTED", "login TOKEN_EXISTS", "person changed by a rule",
	"session ended by a rule", "session ended by a login", "session ended with its issuer", "schedule paused with its issuer",
	"checkpoint ACCEPTED", "checkpoint DUPLICATE", "checkpoint STALE_TIMED_OUT", "checkpoint STALE_REASSIGNED", "checkpoint TASK_CANCELLED",
	"signal ACCEPTED", "signal DUPLICATE", "signal CONFLICT", "signal ALREADY_TERMINAL", "signal FORGOTTEN", "signal NO_HANDLER",
	"parked", "parked for what was there", "woken by a sleep", "woken by a signal", "woken by a signal that failed",
	"woken by a call", "woken by a call that failed", "cancelled with its caller",
	"several waits at once", "called task held", "calls deferred for room", "retried child held", "older version signalled",
	"kept handler resumed", "success waits for a signal", "cancel signal sent", "request answered", "value kept by a restart",
	"queue held for its follow-ups", "left to ticks: a cascade",
	"large workflow resumed", "checkpoint DEFERRED", "submit CALLBACK_QUEUE_FULL", "update UNTRUSTED_STEPS",
	"called task resumed", "signal repeated", "step failed", "step recorded while stopping",
	"workflow restarted", "retried from a step", "handled failure kept", "past its deadline", "input checked",
	"update ACCEPTED", "update NOT_CHANGEABLE", "update QUEUE_FULL", "retry OUTDATED", "retry NOT_CHANGEABLE", "retry QUEUE_FULL", "submit QUEUE_FULL",
	"set_queue ORDERED_PER_KEY", "waited behind its key", "key blocked by a dead task", "started in its caller's turn",
	"older version cancelled", "older version cancelled after its attempt", "moved to another queue", "retried with another payload",
	"run held", "backfilled run held", "retried run held", "session reserved",
	"open_blob EXISTING", "open_blob CONFLICT", "open_blob STALE_TIMED_OUT", "open_blob QUEUE_FULL", "open_blob BLOBS_FULL",
	"write_blob NO_BLOB", "write_blob CONFLICT", "write_blob STALE_TIMED_OUT", "submit_batch NO_BLOB", "stage_batch NO_BLOB", "checkpoint NO_BLOB",
	"release_attachments ACCEPTED", "queue held for its blobs", "record removed for a blob", "retried with a blob", "blob of several chunks read",
	"resumed with the blob of a step", "resumed with the blob of a child", "resumed with the blob of a restart",
	"task held with its queue", "task held with its key", "hold lengthened", "hold continued after a break", "hold ended by a resume",
	"key hold lengthened", "key hold ended by a resume", "key hold outlasts a new rate", "key held with a rate limit", "key held without a rate limit",
	"kind at its concurrency limit", "kind at its rate limit", "called back after SUCCEEDED", "called back after DEAD", "called back after CANCELLED",
	"called back after an expiry", "called back after a failed parent", "called back after a replacement in place",
	"key held in an ordered queue", "key held in a fair queue", "pause ended by itself", "pause ended during a hold", "end of a pause replaced",
	"schedule became dormant", "schedule woke", "dormant schedule not fired", "dormant schedule deleted",
	"schedule adopted", "schedule left its application", "revision replaced", "declared revision kept", "declared by another application", "set_schedule SCHEDULE_TAKEN",
	"ran at its creation", "first run left out", "fired at its start", "schedule reached its end",
	"succeeded after its timeout", "taken from a blocked worker", "key held in two scopes", "successor submitted", "signal KEY_AMBIGUOUS",
	"compensation started", "compensation started after the deadline", "compensation waits for children", "saga killed", "child stopped by a kill",
	"compensation repeats a step", "child repeated for a cancelled saga", "child cancelled after its spared attempt", "child workflow spared", "dead child retried to compensate", "child succeeded after its saga gave it up",
	"signal passed on", "retry STEPS_RECORDED",
	"retry kept its start", "update NEVER_RUNS", "run took a later fire time", "run killed by the next",
	"schedule stored under a longer name", "declared schedule edited", "set_schedule SCHEDULE_DECLARED",
	"became poison", "ran alone", "expired unstarted", "timed out for good", "redeemed", "taken back",
}
