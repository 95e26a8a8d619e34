package workflows

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/sealed"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

// TestLargeValues relays values from Go through Python and TypeScript back to Go, as payloads and
// step results, and then returns them as task results. Workers and leaders are killed on the
// outward trip. Before the return trip one master loses its disk, and then the whole cluster is
// restored from its backup store.
func TestLargeValues(t *testing.T) {
	for name, size := range map[string]int{"smallest": 64<<10 + 1, "largest": 16 << 20} {
		t.Run(name, func(t *testing.T) { testLargeValueRelay(t, size) })
	}
}

func testLargeValueRelay(t *testing.T, size int) {
	store := t.TempDir()
	s := newEnvWith(t, nil, "--backup-store", store, "--backup-log-interval", "300ms")
	r := s.newCaseRun(t, "relay.py")
	must(t, sealed.NewKeys(s.ledgerPath+".keys"))
	keys, err := sealed.ReadKeys(s.ledgerPath + ".keys")
	must(t, err)
	restartWorkers := func() {
		must(t, s.startProcess("relay.py", repoRoot, sdkPython, "-B", "-m", "taskraft", "relay", "--queue", "relay.py", "--slots", "4", "--id", "relay.py"))
		must(t, s.startProcess("relay.mjs", repoRoot, "node", "testdata/relay.mjs"))
	}
	restartWorkers()
	arrived := r.startLastRelayWorker(keys)

	text := strings.Repeat(rand.Text(), size/26+1)[:size-2] // JSON adds quotes
	secret, err := keys.Seal(r.newTask("sealed", text))
	must(t, err)
	sent := []*client.Handle{s.client.SubmitAsync(r.ctx, r.newTask("plain", text)), s.client.SubmitAsync(r.ctx, secret)}
	for _, blobs := range []int{1, 3, 5} { // kill the leader after the start of the producer's first upload, then Python's, then TypeScript's
		must(t, localcluster.Poll(r.ctx, 10*time.Millisecond, "the uploads proceed", func() bool {
			status, _ := s.client.Blobs(r.ctx)
			return int(status.GetUsed()) >= blobs*size
		}))
		leader, err := s.Leader(r.ctx)
		must(t, err)
		must(t, leader.Kill())
		must(t, leader.Start())
	}
	restartWorkers()
	waiting := map[uint64]bool{}
	for len(waiting) < len(sent) {
		select {
		case id := <-arrived:
			waiting[id] = true
		case <-r.ctx.Done():
			t.Fatal("the values have not arrived")
		}
	}

	wiped := s.Masters()[0]
	must(t, errors.Join(wiped.Kill(), wiped.Wipe()))
	must(t, wiped.Start())
	must(t, s.AwaitCatchUp(r.ctx, wiped))
	r.restoreFromStore(store)

	for id := range waiting {
		r.signal(id, "return", true)
	}
	for i, h := range sent {
		record, err := h.Result()
		must(t, err)
		if i == 1 {
			record, err = keys.Open(record)
		}
		if got := string(record.GetResult()); err != nil || got != `"`+text[5:]+`ptgTP"` {
			t.Error(invariant.Violation("S49", "task %d returns %d bytes that end in %q: %v", record.GetId(), len(got), got[max(len(got)-10, 0):], err))
		}
	}
}

// startLastRelayWorker starts the Go worker at the end of the relay. Each of its tasks sends its id
// on the returned channel, and then waits for the signal "return".
func (r *caseRun) startLastRelayWorker(keys *sealed.Keys) <-chan uint64 {
	arrived, stopped := make(chan uint64, 1000), make(chan error)
	cfg := worker.DefaultConfig()
	cfg.Masters = r.env.Addrs()
	cfg.Queues = []worker.Queue{{Name: "relay.go"}}
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Handlers = task.Handlers(task.Workflow(task.Define[string, string]("plain"), func(ctx context.Context, text string) (string, error) {
		kept, err := worker.Step(ctx, "keep", func(context.Context) (string, error) { return text[1:] + "g", nil })
		if err == nil {
			arrived <- worker.TaskOf(ctx).ID
			_, err = worker.WaitSignal[bool](ctx, "return", 0)
		}
		return kept, err
	}))
	cfg.Handlers["sealed"] = keys.Handler(cfg.Handlers["plain"])
	go func() { stopped <- worker.Run(r.ctx, cfg) }()
	r.Cleanup(func() { <-stopped })
	return arrived
}

// restoreFromStore waits until the backup store has the current state, and then restores that state
// into new masters.
func (r *caseRun) restoreFromStore(store string) {
	leader, err := r.env.Leader(r.ctx)
	must(r.T, err)
	status, err := leader.AwaitStatus(r.ctx)
	must(r.T, err)
	must(r.T, localcluster.Poll(r.ctx, 200*time.Millisecond, "the store has the log", func() bool {
		var list struct {
			Backups []struct {
				LastIndex uint64 `json:"last_index"`
			}
		}
		out, _ := exec.CommandContext(r.ctx, r.env.Binary(), "snapshot", "list", "--store", store, "-o", "json").Output()
		return json.Unmarshal(out, &list) == nil && len(list.Backups) > 0 && list.Backups[0].LastIndex >= status.GetCommitIndex()
	}))
	r.replaceMasters()
	must(r.T, r.env.CLI(r.ctx, "snapshot restore --store "+store))
}
