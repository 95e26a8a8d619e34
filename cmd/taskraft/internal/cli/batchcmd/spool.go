package batchcmd

import (
	"bytes"
	"errors"
	"io"
	"os"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// spoolMemoryBytes is the size from which the commands of a run wait in a temporary file.
const spoolMemoryBytes = 4 << 20

// Spool holds bytes in a temporary file, except for the last few.
type Spool struct {
	file      *os.File // nil: all are in memory
	fileBytes int64
	Tail      []byte
}

// Add appends data.
func (s *Spool) Add(data []byte) (err error) {
	if s.Tail = append(s.Tail, data...); len(s.Tail) < spoolMemoryBytes {
		return nil
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "taskraft-run-"); err == nil {
			_ = os.Remove(s.file.Name()) // so that a kill leaves nothing; where an open file cannot go, close removes it
		}
	}
	if err == nil {
		_, err = s.file.Write(s.Tail)
	}
	if err != nil {
		return exit.With(exit.Error, "set TMPDIR to a directory with free space", "write a temporary file: %w", err)
	}
	s.fileBytes, s.Tail = s.fileBytes+int64(len(s.Tail)), s.Tail[:0]
	return nil
}

// Write implements io.Writer.
func (s *Spool) Write(data []byte) (int, error) {
	if err := s.Add(data); err != nil {
		return 0, err
	}
	return len(data), nil
}

// Reader returns everything that was added.
func (s *Spool) Reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.Tail)
	}
	return io.MultiReader(io.NewSectionReader(s.file, 0, s.fileBytes), bytes.NewReader(s.Tail))
}

// Close releases the temporary file.
func (s *Spool) Close() {
	if s.file != nil {
		_ = errors.Join(s.file.Close(), os.Remove(s.file.Name())) // nothing in it is needed any more
	}
}
