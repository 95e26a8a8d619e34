package runs

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestLargeOutputIsSplicedIntoJSON(t *testing.T) {
	text := strings.Repeat("€\"\n😀", spoolMemoryBytes/8)
	var stdout, stderr Spool
	defer stdout.Close()
	defer stderr.Close()
	var out bytes.Buffer
	var r taskResult
	var got struct {
		Stdout []byte `json:"stdout_base64"`
		Stderr string
	}
	w := &largeOutputWriter{to: &out, enabled: true}
	errs := [4]error{stdout.Add([]byte(text + "\xe2")), stderr.Add([]byte(text))}
	r.Stdout, r.StdoutBase64, errs[2] = w.fields(&stdout)
	r.Stderr, r.StderrBase64, errs[3] = w.fields(&stderr)
	if err := errors.Join(errors.Join(errs[:]...), json.NewEncoder(w).Encode(r), json.Unmarshal(out.Bytes(), &got)); err != nil {
		t.Fatal(err)
	}
	if string(got.Stdout) != text+"\xe2" || got.Stderr != text || len(r.Stderr+r.StdoutBase64) > 100 {
		t.Errorf("got %d and %d of %d bytes, with %d in memory", len(got.Stdout), len(got.Stderr), len(text), len(r.Stderr+r.StdoutBase64))
	}
}

func TestTagsSpanWrites(t *testing.T) {
	var out bytes.Buffer
	w := &lineWriter{to: &out, tag: "x\t"}
	for _, part := range []string{"a", "b\nc\n", "", "d"} {
		if _, err := w.Write([]byte(part)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.endLine(); err != nil || out.String() != "x\tab\nx\tc\nx\td\n" {
		t.Errorf("got %q, %v", &out, err)
	}
}

func TestBatchProgressText(t *testing.T) {
	b := &taskraftv1.Batch{Total: 100, Succeeded: 38, Dead: 2, Running: 8}
	got := progressBar(40, 100, 10) + describeBatchProgress(b, 20, 10*time.Second)
	if want := "[####......] 40/100 done, 8 running, 2 failed, 2.0/s, ETA 30s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSpoolSpillsToFile(t *testing.T) {
	var s Spool
	defer s.Close()
	var want, got bytes.Buffer
	for i := range 5 {
		part := bytes.Repeat([]byte{byte(i)}, spoolMemoryBytes/3)
		want.Write(part)
		if err := s.Add(part); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := got.ReadFrom(s.Reader()); err != nil || s.file == nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("read %d of %d bytes, from the file %v: %v", got.Len(), want.Len(), s.file, err)
	}
}
