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

// inputFile is a file that is checked before its tasks are submitted. A large file is read twice for that.
type inputFile struct {
	Name        string        // as messages say it
	file        io.ReadSeeker // nil: a pipe
	startOffset int64         // where file begins: a shell may have read some of it
	buffered    []byte        // of a pipe
	rest        io.Reader     // what of a pipe is not held; nil: nothing
	close       func() error

	checked *checkedTasks // nil: they were not kept
}

// OpenInputs opens the files that -f names, all or none.
func OpenInputs(a *app.App, names []string) (inputs []*inputFile, closeAll func(), err error) {
	closeAll = func() {
		for _, in := range inputs {
			_ = in.close() // it was only read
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

// canCheckFirst reports whether the input can be read to its end before anything is submitted.
func (in *inputFile) canCheckFirst() bool { return in.rest == nil }

// Read returns the input from its beginning.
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

// InputName names a file, or standard input, in messages.
func InputName(file string) string {
	if file == "-" {
		return "stdin"
	}
	return file
}
