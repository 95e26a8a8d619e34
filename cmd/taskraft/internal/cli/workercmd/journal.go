package workercmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/worker"
)

// journal is a worker's own log of the outcomes that the masters have confirmed. Each outcome is
// one JSON line, which is written immediately in a single write, so that a killed worker leaves
// only complete lines.
type journal struct {
	path     string
	f        *os.File
	fileInfo os.FileInfo // identifies f, to detect a rotation
}

type journalLine struct {
	Time    time.Time   `json:"time"`
	Task    uint64      `json:"task"`
	Fence   uint64      `json:"fence,string"`
	Attempt int         `json:"attempt"`
	Verb    worker.Verb `json:"verb"`
	Outcome string      `json:"outcome"`
}

func openJournal(name string) (*journal, error) {
	j := &journal{path: name}
	if err := j.open(); err != nil {
		return nil, exit.With(exit.Usage, "use a writable file in an existing directory", "--journal: %w", err)
	}
	return j, nil
}

// open switches to the file that is currently at the journal's path. If that fails, the previous
// file stays open.
func (j *journal) open() error {
	f, err := os.OpenFile(j.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if j.f != nil {
		j.close()
	}
	j.f, j.fileInfo = f, info
	return nil
}

// reopenIfRotated reopens the journal if its file was renamed or deleted. A pipe or a terminal stays open.
func (j *journal) reopenIfRotated() error {
	if !j.fileInfo.Mode().IsRegular() {
		return nil
	}
	if current, err := os.Stat(j.path); err == nil && os.SameFile(current, j.fileInfo) {
		return nil
	}
	return j.open()
}

// add writes a line. The worker calls it for one outcome at a time.
func (j *journal) add(s worker.Settled) {
	line, err := json.Marshal(journalLine{time.Now(), s.Task, s.Fence, s.Attempt, s.Verb, s.Outcome.String()})
	if err == nil {
		reopenErr := j.reopenIfRotated()
		_, err = j.f.Write(append(line, '\n'))
		err = errors.Join(reopenErr, err)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "taskraft: journal:", err)
	}
}

func (j *journal) close() {
	if err := j.f.Close(); err != nil {
		fmt.Fprintln(os.Stderr, "taskraft: journal:", err)
	}
}
