package checker

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/taskraft/taskraft/verify/model"
)

// Entry is one line of what a master recorded as applied.
type Entry struct {
	Index     uint64         `json:"index"`
	Term      uint64         `json:"term"`
	At        int64          `json:"at,omitempty"` // when it was applied, nanoseconds of the machine's clock
	Entry     []byte         `json:"entry,omitempty"`
	NotLeader bool           `json:"not_leader,omitempty"`
	Results   []model.Result `json:"results,omitempty"`
	Events    []Event        `json:"events,omitempty"`
}

// Event is a change of a task by an entry, with the names of the API.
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
	Intent     string `json:"intent,omitempty"`   // identifies the submit: each intent is for one task
	Schedule   string `json:"schedule,omitempty"` // that submitted it
	Child      bool   `json:"child,omitempty"`    // a workflow started it
}

// The outcome of an operation for its client.
const (
	OK    = "ok"    // the answer is in Seen
	Fail  = "fail"  // it certainly did not happen
	Maybe = "maybe" // it may have happened, then or later
)

// Op is one call of a client. Times are nanoseconds of one clock of the machine.
type Op struct {
	Client  string `json:"client"`
	Kind    string `json:"kind"` // submit, get, cancel
	Task    uint64 `json:"task,omitempty"`
	Request string `json:"request,omitempty"` // submit: its idempotency key
	Intent  string `json:"intent,omitempty"`  // submit: identifies it, even without a key
	Call    int64  `json:"call"`
	Return  int64  `json:"return"`
	Outcome string `json:"outcome"`
	State   string `json:"state,omitempty"`  // get, cancel: the task's state
	Result  string `json:"result,omitempty"` // get: the result, if it has succeeded
	Fence   uint64 `json:"fence,omitempty"`  // get: the attempt that ended it
	Index   uint64 `json:"index,omitempty"`  // log index in the answer
}

// Run is one execution of a task, from the machine's clock. End is 0 when the
// execution was cut off.
type Run struct {
	Worker    string `json:"worker"`
	Task      uint64 `json:"task"`
	Fence     uint64 `json:"fence"`
	Start     int64  `json:"start"`
	End       int64  `json:"end"`
	Confirmed bool   `json:"confirmed,omitempty"` // a master accepted its completion
}

// Fault is one thing that the nemesis did.
type Fault struct {
	Kind    string `json:"kind"`
	Target  string `json:"target"`
	Start   int64  `json:"start"`
	End     int64  `json:"end"`
	Effect  string `json:"effect,omitempty"` // how it was seen to work; "": it was not
	Skipped string `json:"skipped,omitempty"`
	// CutOff lists the workers that could not reach a majority of the masters meanwhile.
	CutOff []string `json:"cut_off,omitempty"`
	// Unwritable says that a disk was full or failing, so that masters may have dropped output.
	Unwritable bool `json:"unwritable,omitempty"`
}

// Final is a task as the leader showed it at the end.
type Final struct {
	Task   uint64 `json:"task"`
	State  string `json:"state"`
	Result string `json:"result,omitempty"`
	Gone   bool   `json:"gone,omitempty"` // the leader does not know it
}

// History is all that was recorded of a run.
type History struct {
	Applied map[string][]Entry // by file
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

// readJSONLines appends the lines of a file. One that a killed process left without its
// end is not a line; a file that is not there has none.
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
		if err != nil {
			return nil // the end, perhaps in the middle of a line
		}
		var v T
		if err := json.Unmarshal(text, &v); err != nil {
			return fmt.Errorf("read %s: %w", filepath.Base(path), err)
		}
		*into = append(*into, v)
	}
}
