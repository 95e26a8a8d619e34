package peer

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/shape"
)

func TestStamp(t *testing.T) {
	payload := make([]byte, 256)
	WriteStamp(payload, 3*time.Second, 42)
	if at, n := ReadStamp(payload); at != 3*time.Second || n != 42 {
		t.Errorf("read %v and %d", at, n)
	}
	if at, n := ReadStamp(payload[:8]); at != 0 || n != 0 {
		t.Errorf("read %v and %d from a payload that is too short", at, n)
	}
}

func TestMessagesCarryTheFieldsOfTheirShape(t *testing.T) {
	payload := make([]byte, 256)
	WriteStamp(payload, 0, 42)
	for s, want := range map[shape.Shape][]string{
		shape.Bare:     nil,
		shape.Kinds:    {"kind"},
		shape.Ordinary: {"kind", "order", "tenant", "traceparent"},
		shape.Keyed:    {"Nats-Msg-Id", "kind", "order", "tenant", "traceparent"},
	} {
		h := (&natsProducer{shape: s}).newMessage(payload).Header
		if got := slices.Sorted(maps.Keys(h)); !slices.Equal(got, want) || (s.HasLabels() && h.Get("order") != "42") {
			t.Errorf("%s: headers %v, want the keys %v", s, h, want)
		}
	}
}

func TestUsage(t *testing.T) {
	pids := []int{os.Getpid()}
	before, err := TotalCPUTime(pids)
	if err != nil {
		t.Fatal(err)
	}
	for OwnCPUTime() < before+50*time.Millisecond { // burn CPU time
		_ = make([]byte, 1<<16)
	}
	after, err := TotalCPUTime(pids)
	if err != nil {
		t.Fatal(err)
	}
	if after <= before {
		t.Errorf("used %v of CPU time", after-before)
	}
	if rss, err := LargestRSS(pids); err != nil || rss == 0 {
		t.Errorf("resident memory %d, %v", rss, err)
	}
}

func TestDeviceBytesWritten(t *testing.T) {
	dir := t.TempDir()
	before, err := DeviceBytesWritten(dir)
	if err != nil {
		t.Fatal(err)
	}
	if before == 0 {
		t.Skip("the directory has no block device of its own")
	}
	f, err := os.Create(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 8 << 20
	if _, err := f.Write(bytes.Repeat([]byte{1}, size)); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if after, err := DeviceBytesWritten(dir); err != nil || after-before < size {
		t.Errorf("%d bytes written, want at least %d (%v)", after-before, size, err)
	}
}

func TestSplitEvenly(t *testing.T) {
	sum := 0
	for i := range 4 {
		sum += splitEvenly(10, 4, i)
	}
	if sum != 10 || splitEvenly(10, 4, 0) != 3 || splitEvenly(10, 4, 3) != 2 {
		t.Error("10 slots are not shared as 3, 3, 2, 2")
	}
}

func TestMissingProgram(t *testing.T) {
	if _, err := findProgram("no-such-program", t.TempDir()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a program that is not there: %v", err)
	}
}

func TestNamesAreUnique(t *testing.T) {
	seen := make(map[string]bool)
	for _, s := range All() {
		if seen[s.Name] || len(s.Single) == 0 || len(s.Settings) == 0 || s.New == nil {
			t.Errorf("%s is incomplete or there twice", s.Name)
		}
		seen[s.Name] = true
	}
}
