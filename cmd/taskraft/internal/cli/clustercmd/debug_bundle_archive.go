package clustercmd

import (
	"archive/zip"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// bundle is the content of a debug bundle. Several goroutines can add to it.
type bundle struct {
	mu       sync.Mutex
	files    map[string][]byte
	failures map[string][]string // the names of missing files, by reason
}

func newBundle() *bundle {
	return &bundle{files: map[string][]byte{}, failures: map[string][]string{}}
}

// add records a file, or the reason why it is missing.
func (b *bundle) add(name string, data []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.failures[err.Error()] = append(b.failures[err.Error()], name)
		return
	}
	b.files[name] = data
}

// missing returns one line for each reason, with the files that it applies to.
func (b *bundle) missing() []string {
	lines := []string{}
	for reason, names := range b.failures {
		lines = append(lines, strings.Join(slices.Sorted(slices.Values(names)), ", ")+": "+reason)
	}
	slices.Sort(lines)
	return lines
}

// write adds missing.txt if anything is missing, and writes the zip file.
func (b *bundle) write(w io.Writer) error {
	if lines := b.missing(); len(lines) > 0 {
		b.files["missing.txt"] = []byte(strings.Join(lines, "\n") + "\n")
	}
	archive := zip.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		f, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = f.Write(b.files[name])
		}
		if err != nil {
			return err
		}
	}
	return archive.Close()
}
