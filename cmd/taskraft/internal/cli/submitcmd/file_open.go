package submitcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// inputFile is a file or pipe whose tasks are checked before they are submitted. A large file is
// therefore read twice.
type inputFile struct {
	Name        string        // the name to use in messages
	file        io.ReadSeeker // nil for a pipe
	startOffset int64         // the initial offset in file, of which a shell may have read a part
	buffered    []byte        // the buffered start of a pipe
	rest        io.Reader     // the remainder of a pipe; nil if all of it is buffered
	close       func() error

	checked *checkedTasks // nil if the input has not been checked
}

// OpenInputs opens the files that -f names. If any of them cannot be opened, it closes the others.
func OpenInputs(a *app.App, names []string) (inputs []*inputFile, closeAll func(), err error) {
	closeAll = func() {
		for _, in := range inputs {
			_ = in.close() // the input was only read, so no data can be lost
		}
	}
	for _, name := range names {
		in, err := openInput(a, name)
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, closeAll, nil
}

func openInput(a *app.App, name string) (*inputFile, error) {
	r, err := a.Open(name)
	if err != nil {
		return nil, err
	}
	in := &inputFile{Name: InputName(name), close: r.Close}
	source := io.Reader(r)
	if name == "-" {
		source = a.In
	}
	if f, ok := source.(*os.File); ok && isRegularFile(f) {
		in.file = f
		in.startOffset, err = f.Seek(0, io.SeekCurrent)
	} else {
		p := newPipeReader(source)
		in.close = func() error {
			p.close()
			return r.Close()
		}
		var complete bool
		if in.buffered, complete, err = p.buffer(); !complete {
			in.rest = p
		}
	}
	if err != nil {
		return nil, errors.Join(exit.With(exit.Usage, "", "read %s: %w", in.Name, err), in.close())
	}
	return in, nil
}

func isRegularFile(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// canBeReadTwice reports whether the whole input can be read before anything is submitted.
func (in *inputFile) canBeReadTwice() bool { return in.rest == nil }

// Read returns a reader that starts at the beginning of the input. A pipe that is not completely
// buffered can be read only once.
func (in *inputFile) Read() (io.Reader, error) {
	switch {
	case in.file == nil && in.rest == nil:
		return bytes.NewReader(in.buffered), nil
	case in.file == nil:
		return io.MultiReader(bytes.NewReader(in.buffered), in.rest), nil
	}
	if _, err := in.file.Seek(in.startOffset, io.SeekStart); err != nil {
		return nil, fmt.Errorf("read %s again: %w", in.Name, err)
	}
	return in.file, nil
}

// InputName returns the name of a file for use in messages. "-" becomes "stdin".
func InputName(file string) string {
	if file == "-" {
		return "stdin"
	}
	return file
}
