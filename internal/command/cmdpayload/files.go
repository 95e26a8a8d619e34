package cmdpayload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// File is a file that is transferred to the worker with a command.
type File struct {
	Name string      `json:"name"` // a relative path that CheckName accepts
	Mode fs.FileMode `json:"mode"` // permission bits
	// Blob is the reference of the blob with the file's content, which the task must list among its
	// attachments. It is empty for an empty file.
	Blob string `json:"blob,omitempty"`
	// Cache is a key that lets a worker cache the file for other tasks with the same Blob and
	// Cache. It must not be derivable from the blob reference, because knowing a reference must not
	// grant access to the content.
	Cache string `json:"cache,omitempty"`
}

// HasFiles reports whether the command sends or returns files, and therefore runs in a private
// directory.
func (p *Payload) HasFiles() bool { return len(p.Files)+len(p.Return) > 0 }

// TransfersProgram reports whether the program is one of the files, as in ./convert.sh.
func (p *Payload) TransfersProgram() bool {
	return len(p.Files) > 0 && strings.Contains(p.Argv[0], "/") && slices.ContainsFunc(p.Files, func(f File) bool { return f.Name == path.Clean(p.Argv[0]) })
}

// CheckName returns an error unless name is a clean, slash-separated relative path that stays
// inside its directory.
func CheckName(name string) error {
	if _, err := filepath.Localize(name); err != nil || name == "." {
		return fmt.Errorf("%.200q: want a relative path in UTF-8 that stays below the working directory", name)
	}
	return nil
}

func (p *Payload) checkFiles() error {
	if p.Dir != "" {
		return errors.New("dir: a command with files runs in a directory of its own")
	}
	names := make([]string, len(p.Files))
	for i, f := range p.Files {
		if _, _, ok := blobref.Parse(f.Blob); (!ok && f.Blob != "") || f.Mode != f.Mode.Perm() {
			return fmt.Errorf("files[%d]: want the reference of a blob, and a mode of at most 0777", i)
		}
		names[i] = f.Name
	}
	return cmp.Or(checkNames("files", names), checkNames("return", p.Return))
}

func checkNames(field string, names []string) error {
	if len(names) > blobref.MaxAttachments {
		return fmt.Errorf("%s: got %d files, want at most %d for one command", field, len(names), blobref.MaxAttachments)
	}
	for i, name := range names {
		if err := CheckName(name); err != nil {
			return fmt.Errorf("%s: %w", field, err)
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("%s: %.200q is given twice", field, name)
		}
	}
	return nil
}

// ReadFile reads a regular file for transfer, and fails if it is too large for a blob. open is
// os.OpenFile, or the OpenFile method of an os.Root.
func ReadFile(open func(string, int, fs.FileMode) (*os.File, error), name string) ([]byte, fs.FileInfo, error) {
	f, err := open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // opening a FIFO would otherwise block
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, cmp.Or(errors.Unwrap(err), err))
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, nil, err
	case !info.Mode().IsRegular():
		return nil, nil, fmt.Errorf("%s is not a regular file", name)
	case info.Size() > blobref.MaxSize:
		return nil, nil, fmt.Errorf("%s has %d bytes, and the limit for a file is 16 MiB", name, info.Size())
	}
	data := make([]byte, info.Size()+1)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, nil, err
	}
	if int64(n) != info.Size() {
		return nil, nil, fmt.Errorf("%s changed while it was read", name)
	}
	return data[:n], info, nil
}
