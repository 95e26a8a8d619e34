package runs

import (
	"bytes"
	"errors"
	"io"
	"os"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// spoolMemoryBytes is the size at which a Spool moves its buffer to its temporary file.
const spoolMemoryBytes = 4 << 20

// Spool is an append-only byte buffer that spills to a temporary file. The most recent bytes stay
// in memory, in Tail.
type Spool struct {
	file      *os.File // nil until the first spill
	fileBytes int64
	Tail      []byte
}

// Add appends data.
func (s *Spool) Add(data []byte) (err error) {
	s.Tail = append(s.Tail, data...)
	if len(s.Tail) < spoolMemoryBytes {
		return nil
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "taskraft-run-"); err == nil {
			// Unlink the file now, so that a killed process leaves nothing behind. On systems that
			// cannot remove an open file, Close removes it.
			_ = os.Remove(s.file.Name())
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

// Reader returns a reader of all bytes that have been added.
func (s *Spool) Reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.Tail)
	}
	return io.MultiReader(io.NewSectionReader(s.file, 0, s.fileBytes), bytes.NewReader(s.Tail))
}

// Close releases the temporary file.
func (s *Spool) Close() {
	if s.file != nil {
		_ = errors.Join(s.file.Close(), os.Remove(s.file.Name())) // the contents are no longer needed
	}
}
