//go:build chaos

package apply

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/fsm"
)

// applyRecorder writes what this master applies to a file of its own in the directory that
// CHAOS_TAP names, one line of JSON for each entry. verify/checker reads it.
type applyRecorder struct {
	w   *bufio.Writer
	log *slog.Logger
}

type recordedEntry struct {
	Index     uint64           `json:"index"`
	Term      uint64           `json:"term"`
	At        int64            `json:"at"`              // by this machine's clock
	Entry     []byte           `json:"entry,omitempty"` // none: not for the table
	NotLeader bool             `json:"not_leader,omitempty"`
	Results   []recordedResult `json:"results,omitempty"`
	Events    []recordedEvent  `json:"events,omitempty"`
}

type recordedResult struct {
	Outcome  string          `json:"outcome"`
	Outcomes []string        `json:"outcomes,omitempty"`
	IDs      []uint64        `json:"ids,omitempty"`
	Got      []recordedGrant `json:"got,omitempty"`
	Aborts   []uint64        `json:"aborts,omitempty"`
	Session  uint64          `json:"session,omitempty"`
	Batch    uint64          `json:"batch,omitempty"`
	Count    uint64          `json:"count,omitempty"`
}

type recordedGrant struct {
	Task  uint64 `json:"task"`
	Fence uint64 `json:"fence"`
}

type recordedEvent struct {
	Kind       string `json:"kind"`
	Cause      string `json:"cause,omitempty"`
	Task       uint64 `json:"task,omitempty"`
	Fence      uint64 `json:"fence,omitempty"`
	Session    uint64 `json:"session,omitempty"`
	State      string `json:"state,omitempty"`
	Generation uint32 `json:"generation,omitempty"`
	Failures   uint32 `json:"failures,omitempty"`
	Crashes    uint32 `json:"crashes,omitempty"`
	RequestID  string `json:"request_id,omitempty"`
	Schedule   string `json:"schedule,omitempty"`
}

func newApplyRecorder(name string, log *slog.Logger) applyRecorder {
	dir := os.Getenv("CHAOS_TAP")
	if dir == "" {
		return applyRecorder{}
	}
	path := filepath.Join(dir, fmt.Sprintf("tap-%s-%d.jsonl", name, os.Getpid()))
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		log.Error("record of applied entries cannot be opened", slog.Any("err", err))
		return applyRecorder{}
	}
	return applyRecorder{w: bufio.NewWriter(f), log: log}
}

// record notes an applied entry; done is nil for one that is not for the table.
func (t applyRecorder) record(l *raft.Log, done *fsm.Applied) {
	if t.w == nil {
		return
	}
	line := recordedEntry{Index: l.Index, Term: l.Term, At: time.Now().UnixNano()}
	if done != nil {
		line.Entry, line.NotLeader = l.Data, done.NotLeader
		for _, r := range done.Results {
			line.Results = append(line.Results, toRecordedResult(&r))
		}
		for _, e := range done.Events {
			line.Events = append(line.Events, toRecordedEvent(e))
		}
	}
	text, err := json.Marshal(line)
	if err != nil {
		t.log.Error("applied entry not recorded", slog.Any("err", err))
		return
	}
	_, _ = t.w.Write(append(text, '\n'))
}

// flush hands what was noted to the kernel, which keeps it when the master is killed.
func (t applyRecorder) flush() {
	if t.w != nil {
		_ = t.w.Flush()
	}
}

func toRecordedResult(r *fsm.Result) recordedResult {
	out := recordedResult{Outcome: r.Outcome.String(), IDs: r.IDs, Aborts: r.Aborts, Batch: r.Batch, Count: r.Count}
	for _, o := range r.Outcomes {
		out.Outcomes = append(out.Outcomes, o.String())
	}
	for _, t := range r.Tasks {
		out.Got = append(out.Got, recordedGrant{t.ID, t.Fence})
	}
	if r.Session != nil {
		out.Session = r.Session.ID
	}
	return out
}

func toRecordedEvent(e fsm.Event) recordedEvent {
	out := recordedEvent{Kind: e.Kind.String(), Cause: e.Cause.String(), Fence: e.Fence, Session: e.Session}
	if t := e.Task; t != nil {
		out.Task, out.State, out.Generation = t.ID, t.State.String(), t.Generation
		if e.Kind == fsm.TaskTrimmed { // it has the rest only on some masters
			return out
		}
		out.Failures, out.Crashes, out.RequestID = t.Failures, t.Crashes, t.RequestID
		if t.Extras != nil {
			out.Schedule = t.Extras.Schedule
		}
	}
	return out
}
