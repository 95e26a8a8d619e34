package workflows

import (
	"flag"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var longSteps = flag.Int("steps", 2100, "steps of the long histories; 19,999 reach both limits")

// longResultBytes is the size of each step's result in a long history.
const longResultBytes = 3350

// TestLongHistories fills a history with small results and with signals that the handler has not
// read yet, and replays it in restarted workers.
func TestLongHistories(t *testing.T) {
	s := newEnv(t)
	var wg sync.WaitGroup
	var restarting sync.Mutex
	for _, language := range languages {
		wg.Go(func() {
			t.Run(language, func(t *testing.T) {
				testLongHistory(s.newCaseRun(t, language), func() {
					restarting.Lock()
					defer restarting.Unlock()
					must(t, s.startWorker(language, repoRoot))
				})
			})
		})
	}
	wg.Wait()
}

func testLongHistory(r *caseRun, restartWorker func()) {
	n := *longSteps
	id := r.start("long", map[string]int{"n": n, "size": longResultBytes})
	row := strings.Repeat("x", 60_000)
	for range 34 {
		r.signal(id, "unread", row)
	}
	if err := r.env.client.Signal(r.ctx, id, "unread", row); err == nil || !strings.Contains(err.Error(), "no room for this signal") {
		r.Errorf("a signal beyond 2 MiB: got %v", err)
	}
	r.awaitEffect(id, "most")
	restartWorker()
	r.awaitEffect(id, "last")
	r.awaitOpenWait(id, "finish")
	restartWorker()

	record, err := r.env.client.Get(r.ctx, id)
	must(r.T, err)
	steps := 0
	for _, s := range record.GetSteps() {
		if s.GetKind() == taskraftv1.StepKind_STEP_RUN {
			steps++
			if result := string(s.GetResult()); len(result) != longResultBytes || !strings.HasPrefix(result, `"`+s.GetName()+"x") {
				r.Fatalf("step %s has the result %.20s of %d bytes", s.GetName(), result, len(result))
			}
		}
	}
	if steps != n {
		r.Errorf("got %d steps, want %d", steps, n)
	}
	r.signal(id, "finish", true)
	r.expectResult(id, strconv.Itoa(n))
}

// awaitEffect waits until the ledger has the named effect of a task. It does not poll the task,
// because reading a long history is slow.
func (r *caseRun) awaitEffect(id uint64, name string) {
	r.Helper()
	named := func(e ledgerEffect) bool { return e.name == name }
	if err := localcluster.Poll(r.ctx, 20*time.Millisecond, "the effect "+name, func() bool { return slices.ContainsFunc(r.readEffects(id), named) }); err != nil {
		task, _ := r.env.client.Get(r.Context(), id)
		r.Fatalf("%v: the task is %v with %d steps after %v", err, task.GetState(), len(task.GetSteps()), task.GetEnded())
	}
}
