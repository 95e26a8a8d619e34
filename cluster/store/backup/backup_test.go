package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm"
)

// A streamed backup gets the same verdict as a file, whether it is intact, truncated at any byte,
// or modified.
func TestStreamVerifierAgreesWithOpen(t *testing.T) {
	want := Info{ClusterID: "c", Master: "n1", Version: "v1", Level: 2, Index: 7, Term: 3, TakenAt: time.Unix(1_800_000_000, 0).UTC()}
	var whole bytes.Buffer
	if err := Write(&whole, want, fsm.New().Snapshot()); err != nil {
		t.Fatal(err)
	}
	newer := bytes.Clone(whole.Bytes())
	newer[len(magic)+1] = encryptedFormatVersion + 1
	changed := bytes.Clone(whole.Bytes())
	changed[len(changed)/2] ^= 1
	backups := map[string][]byte{"whole": whole.Bytes(), "newer": newer, "changed": changed, "more behind it": append(bytes.Clone(whole.Bytes()), 0), "a text": []byte("hello, this is no backup of anything")}
	for n := range whole.Len() {
		backups[fmt.Sprintf("cut at %d", n)] = whole.Bytes()[:n]
	}
	for name, data := range backups {
		archive, inFile := Open(bytes.NewReader(data))
		p := NewStreamVerifier()
		if _, err := io.Copy(p, iotest.HalfReader(bytes.NewReader(data))); err != nil {
			t.Fatal(err)
		}
		info, size, err := p.Finish()
		if (err == nil) != (name == "whole") || size != int64(len(data)) {
			t.Errorf("%s: %v after %d bytes", name, err, size)
		}
		for _, kind := range []error{ErrNotBackup, ErrDamaged, ErrNewer} {
			if errors.Is(err, kind) != errors.Is(inFile, kind) {
				t.Errorf("%s: %v, in a file %v", name, err, inFile)
			}
		}
		if err == nil && inFile == nil {
			if diff := cmp.Diff(want, info) + cmp.Diff(archive.Info, info); diff != "" {
				t.Errorf("%s: %s", name, diff)
			}
		}
	}
}
