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

// applyRecorder writes one line of JSON for each applied entry, to a file for this process in the
// directory that CHAOS_TAP names. Package verify/checker reads the files.
type applyRecorder struct {
	w   *bufio.Writer
	log *slog.Logger
}

type recordedEntry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// At is when the entry was applied, in Unix nanoseconds on this machine's clock.
	At        int64            `json:"at"`
	Entry     []byte           `json:"entry,omitempty"` // empty if the entry is not for the state machine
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
		log.Error("failed to open record of applied entries", slog.Any("err", err))
		return applyRecorder{}
	}
	return applyRecorder{w: bufio.NewWriter(f), log: log}
}

// record writes the line for an applied entry. done is nil if the entry is not for the state
// machine.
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
		t.log.Error("failed to record applied entry", slog.Any("err", err))
		return
	}
	_, _ = t.w.Write(append(text, '\n'))
}

// flush passes the buffered lines to the kernel, so that they survive if the master is killed.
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
		out.Task = t.ID
		out.State = t.State.String()
		out.Generation = t.Generation
		// For a task that retention has removed, only some masters have the remaining fields, so
		// omit them.
		if e.Kind == fsm.TaskTrimmed {
			return out
		}
		out.Failures = t.Failures
		out.Crashes = t.Crashes
		out.RequestID = t.RequestID
		if t.Extras != nil {
			out.Schedule = t.Extras.Schedule
		}
	}
	return out
}
