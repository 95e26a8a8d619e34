package checker

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/taskraft/taskraft/verify/model"
)

// Entry is a master's record of one applied log entry.
type Entry struct {
	Index     uint64         `json:"index"`
	Term      uint64         `json:"term"`
	At        int64          `json:"at,omitempty"` // when the entry was applied, in nanoseconds of the machine's clock
	Entry     []byte         `json:"entry,omitempty"`
	NotLeader bool           `json:"not_leader,omitempty"`
	Results   []model.Result `json:"results,omitempty"`
	Events    []Event        `json:"events,omitempty"`
}

// Event is a change that an entry made to a task. It uses the names of the API.
type Event struct {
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
	Intent     string `json:"intent,omitempty"`   // identifies the submit, which must create only one task
	Schedule   string `json:"schedule,omitempty"` // the schedule that submitted the task
	Follows    uint64 `json:"follows,omitempty"`  // the task whose child or callback this task is
}

// The outcomes of an operation, as its client sees them.
const (
	OK    = "ok"    // the call succeeded, and the Op has its response
	Fail  = "fail"  // the call certainly had no effect
	Maybe = "maybe" // the call may have taken effect, or may do so later
)

// Op is one call of a client. Times are in nanoseconds of the machine's clock.
type Op struct {
	Client  string `json:"client"`
	Kind    string `json:"kind"` // submit, get, cancel
	Task    uint64 `json:"task,omitempty"`
	Request string `json:"request,omitempty"` // submit: the idempotency key
	// Intent identifies a submit across its retries, even if the submit has no idempotency key.
	Intent  string `json:"intent,omitempty"`
	Call    int64  `json:"call"`
	Return  int64  `json:"return"`
	Outcome string `json:"outcome"`
	State   string `json:"state,omitempty"`  // get, cancel: the task's state
	Result  string `json:"result,omitempty"` // get: the result of a succeeded task
	Fence   uint64 `json:"fence,omitempty"`  // get: the attempt that finished the task
	Index   uint64 `json:"index,omitempty"`  // the log index in the response
}

// Run is one execution of a task. Its times come from the machine's clock. End is 0 if the
// execution was interrupted.
type Run struct {
	Worker    string `json:"worker"`
	Task      uint64 `json:"task"`
	Fence     uint64 `json:"fence"`
	Start     int64  `json:"start"`
	End       int64  `json:"end"`
	Confirmed bool   `json:"confirmed,omitempty"` // a master accepted its completion
}

// Fault is one fault that the nemesis injected.
type Fault struct {
	Kind    string `json:"kind"`
	Target  string `json:"target"`
	Start   int64  `json:"start"`
	End     int64  `json:"end"`
	Effect  string `json:"effect,omitempty"` // the observed effect, or "" if there was none
	Skipped string `json:"skipped,omitempty"`
	// CutOff lists the workers that could not reach a quorum of the masters during the fault.
	CutOff []string `json:"cut_off,omitempty"`
	// Unwritable is set if a disk was full or failing, so that masters may have dropped output.
	Unwritable bool `json:"unwritable,omitempty"`
}

// Final is a task as the leader returned it at the end of the run.
type Final struct {
	Task   uint64 `json:"task"`
	State  string `json:"state"`
	Result string `json:"result,omitempty"`
	Gone   bool   `json:"gone,omitempty"` // the leader did not find the task
}

// History holds everything that a run has recorded.
type History struct {
	Applied map[string][]Entry // by file name, without the extension
	Ops     []Op
	Runs    []Run
	Faults  []Fault
	Finals  []Final

	Archived []ArchivedTask
	Kept     []StoredHistory
}

// Load reads a run's directory.
func Load(dir string) (*History, error) {
	h := &History{Applied: make(map[string][]Entry)}
	files, err := filepath.Glob(filepath.Join(dir, "tap-*.jsonl"))
	if err != nil {
		return nil, fmt.Errorf("list what masters applied: %w", err)
	}
	for _, path := range files {
		var lines []Entry
		if err := readJSONLines(path, &lines); err != nil {
			return nil, err
		}
		h.Applied[strings.TrimSuffix(filepath.Base(path), ".jsonl")] = lines
	}
	ops, err := filepath.Glob(filepath.Join(dir, "ops-*.jsonl"))
	if err != nil {
		return nil, fmt.Errorf("list operations: %w", err)
	}
	for _, path := range ops {
		if err := readJSONLines(path, &h.Ops); err != nil {
			return nil, err
		}
	}
	return h, errors.Join(readJSONLines(filepath.Join(dir, "runs.jsonl"), &h.Runs),
		readJSONLines(filepath.Join(dir, "nemesis.jsonl"), &h.Faults), readJSONLines(filepath.Join(dir, "final.jsonl"), &h.Finals),
		readJSONLines(filepath.Join(dir, "archived.jsonl"), &h.Archived), readJSONLines(filepath.Join(dir, "kept.jsonl"), &h.Kept))
}

// readJSONLines decodes each line of a file and appends it to into. It ignores an incomplete last
// line, which a killed process can leave. A missing file counts as empty.
func readJSONLines[T any](path string, into *[]T) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read history: %w", err)
	}
	defer f.Close()
	lines := bufio.NewReaderSize(f, 1<<20)
	for {
		text, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // possibly in the middle of a line
			return nil
		}
		if err != nil {
			return fmt.Errorf("read history: %w", err)
		}
		var v T
		if err := json.Unmarshal(text, &v); err != nil {
			return fmt.Errorf("read %s: %w", filepath.Base(path), err)
		}
		*into = append(*into, v)
	}
}
