package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// roundMarker returns the payload, output and error of the task that fails in round n.
func roundMarker(n int) string { return fmt.Sprintf("soak-mark-%d-end", n) }

// checkErased stops the masters, and checks that their files no longer contain the first task that
// was deleted. As a control, the files must still contain the failed task of the next round. That
// shows that the search works, and that no size limit removed the deleted task.
func checkErased(c *localcluster.Cluster) error {
	var errs []error
	for _, m := range c.Masters() {
		errs = append(errs, m.Kill())
		foundControl := false
		for path := range fileSizes(filepath.Join(c.Dir(), m.Name)) {
			data, err := readDecompressed(path)
			if err != nil {
				return err
			}
			foundControl = foundControl || bytes.Contains(data, []byte(roundMarker(1)))
			if bytes.Contains(data, []byte(roundMarker(0))) {
				errs = append(errs, fmt.Errorf("%s has the deleted task", path))
			}
		}
		if !foundControl {
			errs = append(errs, fmt.Errorf("no file of %s has the task that was not deleted", m.Name))
		}
	}
	return errors.Join(errs...)
}

// readDecompressed returns a file's content, followed by the decompressed contents of all zstd
// frames in it.
func readDecompressed(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	for rest := data; ; rest = rest[1:] {
		at := bytes.Index(rest, []byte("\x28\xb5\x2f\xfd"))
		if at < 0 {
			return data, nil
		}
		rest = rest[at:]
		if z.Reset(bytes.NewReader(rest)) == nil {
			plain, _ := io.ReadAll(z) // an error is expected at the data after the frame
			data = append(data, plain...)
		}
	}
}
