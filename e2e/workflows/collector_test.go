package workflows

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// The collectors of the three workers double their rows, in calls of up to 50. Each call first adds
// a line to its worker's file of calls.
const (
	collectedRows = 300
	invalidRow    = 113  // gets a permanent error of its own
	heldRow       = 120  // its call logs "held", and waits until the file "released" exists
	rejectedRow   = -1   // makes its whole call fail permanently
	hangingRow    = 1005 // its call never returns, and ignores its cancellation
	// From lockedRow on, a call behaves like that of heldRow, as if the first one kept the rows locked.
	lockedRow = 1500
	// crashingRow ends the worker's process. From this row on, a call waits an hour for four rows.
	crashingRow = 2000

	// maxCollectorCalls leaves room for the repeated and the partly filled calls around the kills.
	maxCollectorCalls = 30
)

// TestCollectorsSurviveKills is conformance case 26. Each worker is killed in the middle of a call,
// and the leader is killed while that call is repeated.
func TestCollectorsSurviveKills(t *testing.T) {
	testCollectors(t, prepareEnv(t, nil))
}

// TestCollectorsOnReleasedMasters is conformance case 26 on masters of the previous release.
func TestCollectorsOnReleasedMasters(t *testing.T) {
	s := prepareEnv(t, nil)
	s.useRelease(t, previousRelease)
	testCollectors(t, s)
}

// TestCollectorsSpareTheNeighboursOfHangsAndCrashes is the second part of conformance case 26.
func TestCollectorsSpareTheNeighboursOfHangsAndCrashes(t *testing.T) {
	s := prepareEnv(t, nil)
	workers := collectorWorkers(t, s)
	s.startMasters(t, "")
	hanging := map[string]map[int]uint64{}
	for language, argv := range workers {
		r := s.newCaseRun(t, language)
		_, err := s.client.UpdateQueue(r.ctx, language, client.QueueSettings{StopGrace: time.Second})
		must(t, err)
		hanging[language] = r.submitRows(hangingRow-5, 10, 2*time.Second)
		must(t, s.startProcess(language, repoRoot, argv...))
	}
	for language := range workers {
		s.newCaseRun(t, language).expectDoubledRows(hanging[language])
	}

	for language, argv := range workers {
		r := s.newCaseRun(t, language)
		crashing := r.submitRows(crashingRow, 4, 0)
		for range fsm.SoloAfterCrashes + fsm.PoisonCrashes {
			select {
			case <-s.processes[language].Done():
			case <-r.ctx.Done():
				t.Fatalf("the worker in %s has not reached the row that crashes it", language)
			}
			must(t, s.startProcess(language, repoRoot, argv...))
		}
		r.expectDoubledRows(crashing)
	}
}

// TestCollectorsWaitForACallThatHoldsLocks is the third part of conformance case 26. The second worker
// of each language does not know why its calls would hang.
func TestCollectorsWaitForACallThatHoldsLocks(t *testing.T) {
	s := prepareEnv(t, nil)
	workers := collectorWorkers(t, s)
	releasePath := filepath.Join(s.Dir(), "released")
	s.processEnv = []string{"RELEASED=" + releasePath}
	s.startMasters(t, "")
	ids := map[string]map[int]uint64{}
	for language, argv := range workers {
		ids[language] = s.newCaseRun(t, language).submitRows(lockedRow, 10, 2*time.Second)
		must(t, s.startProcess(language, repoRoot, argv...))
	}
	for language, argv := range workers {
		r := s.newCaseRun(t, language)
		must(t, localcluster.Poll(r.ctx, 10*time.Millisecond, "the locking call in "+language, func() bool {
			return r.countCalls("held") > 0
		}))
		s.processEnv = append(s.processEnv, "QUEUE="+language)
		if language == "python" {
			argv = append(argv, "--id", "python-2")
		}
		must(t, s.startProcess(language+"-2", repoRoot, argv...))
	}
	time.Sleep(17 * time.Second) // simulates a transaction that outlasts a timeout, a hung handler's 10 s, and a retry
	must(t, os.WriteFile(releasePath, nil, 0o600))
	for language := range workers {
		t.Run(language, func(t *testing.T) {
			s.newCaseRun(t, language).expectDoubledRows(ids[language])
		})
	}
}

// collectorWorkers returns the command line of each language's worker.
func collectorWorkers(t *testing.T, s *testEnv) map[string][]string {
	goWorker := filepath.Join(s.Dir(), "gocollector")
	if out, err := exec.Command("go", "build", "-o", goWorker, "./testdata/gocollector").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return map[string][]string{
		"go":         {goWorker},
		"python":     {sdkPython, "-B", "-m", "taskraft", "collector", "--slots", "100", "--id", "python"},
		"typescript": {"node", "testdata/collector.mjs"},
	}
}

func testCollectors(t *testing.T, s *testEnv) {
	workers := collectorWorkers(t, s)
	releasePath := filepath.Join(s.Dir(), "released")
	s.processEnv = []string{"RELEASED=" + releasePath}
	s.startMasters(t, "")
	ids := map[string]map[int]uint64{}
	for language := range workers {
		ids[language] = s.newCaseRun(t, language).submitRows(0, collectedRows, 0)
	}

	for starts := 1; starts <= 2; starts++ { // the second start kills the first worker
		for language, argv := range workers {
			must(t, s.startProcess(language, repoRoot, argv...))
		}
		for language := range workers {
			r := s.newCaseRun(t, language)
			must(t, localcluster.Poll(r.ctx, 10*time.Millisecond, "the held call in "+language, func() bool {
				return r.countCalls("held") >= starts
			}))
		}
	}
	leader, err := s.Leader(t.Context())
	must(t, err)
	must(t, leader.Kill())
	must(t, os.WriteFile(releasePath, nil, 0o600))

	for language := range workers {
		t.Run(language, func(t *testing.T) {
			r := s.newCaseRun(t, language)
			r.expectDoubledRows(ids[language])
			if calls := r.countCalls("\n"); calls > maxCollectorCalls {
				t.Errorf("%d rows took %d calls, want at most %d", collectedRows, calls, maxCollectorCalls)
			}
			r.expectDoubledRows(r.submitRows(rejectedRow, 10, 0))
		})
	}
}

// submitRows submits the rows from first on in one request, and returns their tasks' ids by row.
// A timeout of 0 means the default.
func (r *caseRun) submitRows(first, count int, timeout time.Duration) map[int]uint64 {
	r.Helper()
	tasks := make([]client.Task, count)
	for i := range tasks {
		tasks[i] = r.newTask("record", first+i)
		tasks[i].MaxAttempts = 2
		tasks[i].Timeout = timeout
		tasks[i].BackoffBase = time.Millisecond
	}
	receipts, err := r.env.client.SubmitMany(r.ctx, tasks)
	must(r.T, err)
	ids := map[int]uint64{}
	for i, receipt := range receipts {
		ids[first+i] = receipt.ID
	}
	return ids
}

// expectDoubledRows checks that each task has its own result, and that only the bad rows' tasks are
// DEAD.
func (r *caseRun) expectDoubledRows(ids map[int]uint64) {
	r.Helper()
	for row, id := range ids {
		switch row {
		case invalidRow:
			r.expectDead(id, "invalid row")
		case rejectedRow:
			r.expectDead(id, "rejected call")
		case hangingRow, crashingRow:
			r.expectDead(id, "")
		default:
			r.expectResult(id, fmt.Sprint(2*row))
		}
	}
}

// countCalls returns how often text occurs in the worker's file of calls.
func (r *caseRun) countCalls(text string) int {
	r.Helper()
	data, err := os.ReadFile(r.env.ledgerPath + "-" + r.queue)
	if !os.IsNotExist(err) {
		must(r.T, err)
	}
	return strings.Count(string(data), text)
}
