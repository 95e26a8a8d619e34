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

// roundMarker is the payload, output and error of the task that fails in round n.
func roundMarker(n int) string { return fmt.Sprintf("soak-mark-%d-end", n) }

// checkErased stops the masters, and searches their files for the first task that was deleted. It must find the failed
// task of the next round, which shows that it can read the files, and that no size limit did the erasing.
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

// readDecompressed returns a file, followed by the contents of all zstd frames in it.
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
			plain, _ := io.ReadAll(z) // fails at whatever follows the frame
			data = append(data, plain...)
		}
	}
}
