package timeseries

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var discardLogger = slog.New(slog.DiscardHandler)

// openLoaded opens a store, and waits until it has read its files.
func openLoaded(t *testing.T, dir string) *Store {
	t.Helper()
	h := Open(dir, discardLogger)
	select {
	case <-h.Loaded():
	case <-time.After(time.Minute):
		t.Fatal("the files are not read after a minute")
	}
	return h
}

// newTestStep returns a step that starts at at, in which n tasks finished.
func newTestStep(at int64, n uint64) Step {
	s := Step{At: at, Watched: 5000, Submitted: n, Succeeded: n, Busy: 5000 * n, Oldest: n, Term: 3, Leader: "n2"}
	s.Queues = []Queue{{Name: "mail", Ended: n, Busy: 5000 * n, Attempts: &Attempts{Failed: n, Runs: Histogram{7: n}, Waits: Histogram{2: n}}}}
	s.Kinds = []Kind{{Name: "send"}}
	s.Kinds[0].Runs[7] = n
	return s
}

// hourStart returns the start of the hour that contains the time ago. A step of every ring starts
// there.
func hourStart(ago time.Duration) int64 { return time.Now().Add(-ago).Unix() / 3600 * 3600 }

// After a restart, Read returns the same steps at every resolution.
func TestStepsSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	h := openLoaded(t, dir)
	from := hourStart(2 * time.Hour)
	to := from + 3600
	for at := from; at < to; at += 5 {
		h.Put(newTestStep(at, 2))
	}
	want := map[int64][]Step{}
	for _, length := range []int64{5, 15, 60, 120, 600, 1800} {
		want[length] = h.Read(from, to, length)
		if got := len(want[length]); got != int(3600/length) {
			t.Errorf("%d steps of %d s in an hour", got, length)
		}
	}
	h.Close()
	if s := want[1800][1]; s.Succeeded != 720 || s.Watched != 1800_000 || s.Busy != 2*s.Watched || s.Queues[0].Ended != 720 || s.Kinds[0].Runs[7] != 720 || s.Oldest != 2 {
		t.Errorf("half an hour adds up to %+v", s)
	}
	h.Close()

	h = openLoaded(t, dir)
	defer h.Close()
	for length, steps := range want {
		if diff := cmp.Diff(steps, h.Read(from, to, length)); diff != "" {
			t.Errorf("steps of %d s after a restart (-before +after):\n%s", length, diff)
		}
	}
}

// A time without samples has no step, instead of a step of zeros.
func TestGapsHaveNoSteps(t *testing.T) {
	h := openLoaded(t, "")
	defer h.Close()
	from := hourStart(time.Hour)
	for _, at := range []int64{0, 5, 300, 305} {
		h.Put(newTestStep(from+at, 1))
	}
	var seen []int64
	for _, s := range h.Read(from, from+600, 60) {
		seen = append(seen, s.At-from)
	}
	if diff := cmp.Diff([]int64{0, 300}, seen); diff != "" {
		t.Error(diff)
	}
}

// A torn or modified file loses only the affected steps.
func TestCorruptionLosesOnlyAffectedSteps(t *testing.T) {
	for name, corrupt := range map[string]func([]byte) []byte{
		"a bit":  func(b []byte) []byte { b[10] ^= 4; return b },
		"length": func(b []byte) []byte { b[4], b[5] = 255, 255; return b },
		"zeros":  func(b []byte) []byte { clear(b[:slotBytes]); return b },
		"other":  func(b []byte) []byte { copy(b, strings.Repeat("not ours", slotBytes/8)); return b },
		"torn":   func(b []byte) []byte { return b[:len(b)-20] },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			h := openLoaded(t, dir)
			r := &h.rings[0]
			from := hourStart(time.Hour)
			from -= from / 5 % int64(len(r.slots)) * 5 // the file's first slot
			for i := range int64(10) {
				h.Put(newTestStep(from+5*i, 1))
			}
			h.Close()
			path := filepath.Join(dir, r.fileName)
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, corrupt(data), 0o600); err != nil {
				t.Fatal(err)
			}
			h = openLoaded(t, dir)
			defer h.Close()
			if got := len(h.Read(from, from+50, 5)); got != 9 {
				t.Errorf("%d of 10 steps are left, want 9", got)
			}
		})
	}
}

// Even with many queues with long names, and over a long time, the files stay within their
// documented size. The busiest queues are still listed.
func TestFileSizeIsBounded(t *testing.T) {
	dir := t.TempDir()
	h := openLoaded(t, dir)
	s := newTestStep(0, 1)
	for i := range 5000 {
		name := fmt.Sprintf("%s%05d", strings.Repeat("q", 120), i)
		s.Queues = append(s.Queues, Queue{Name: name, Ended: uint64(i)})
		k := Kind{Name: name}
		for b := range k.Runs {
			k.Runs[b] = uint64(i) << 30
		}
		s.Kinds = append(s.Kinds, k)
	}
	from := hourStart(9 * 24 * time.Hour)
	for i := range int64(20) {
		s.At = from + 5*i
		h.Put(s)
	}
	got := h.Read(from, from+5, 5)[0]
	if len(got.Queues) < 10 || len(got.Kinds) < 3 || got.Queues[0].Ended != 4999 || got.Kinds[0].Runs[0] != 4999<<30 {
		t.Errorf("%d queues and %d kinds are named, the first is %+v", len(got.Queues), len(got.Kinds), got.Queues[0])
	}
	slots := 0
	for i := range h.rings {
		slots += len(h.rings[i].slots)
	}
	if most := slots * slotBytes; most > 14<<20 {
		t.Errorf("the files may grow to %d bytes", most)
	}
	h.Close()
	for i := range h.rings {
		info, err := os.Stat(filepath.Join(dir, h.rings[i].fileName))
		if err != nil || info.Size() > int64(len(h.rings[i].slots)*slotBytes) {
			t.Errorf("%s: %v, %v", h.rings[i].fileName, info, err)
		}
	}
}

// If the files cannot be created, the store works in memory.
func TestBrokenDiskFallsBackToMemory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	taken := t.TempDir()
	if err := os.Mkdir(filepath.Join(taken, "5s.ring"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{filepath.Join(file, "history"), taken} {
		h := openLoaded(t, dir)
		from := hourStart(time.Hour)
		for i := range int64(24) {
			h.Put(newTestStep(from+5*i, 1))
		}
		if got := len(h.Read(from, from+120, 60)); got != 2 {
			t.Errorf("%s: %d minutes are there, want 2", dir, got)
		}
		h.Close()
	}
}

// FuzzDecode checks that any record decodes to a step or an error, without a panic.
func FuzzDecode(f *testing.F) {
	s := newTestStep(5, 70_000)
	f.Add(encodeStep(&s)[recordHeaderBytes:])
	f.Add([]byte{recordVersion})
	f.Fuzz(func(t *testing.T, body []byte) {
		s, err := decodeStep(append(make([]byte, recordHeaderBytes), body...))
		if err != nil {
			return
		}
		s.sort()
		again, err := decodeStep(encodeStep(&s))
		if err != nil {
			t.Fatal(err)
		}
		if again.At != s.At || again.Succeeded != s.Succeeded {
			t.Errorf("%+v became %+v", s, again)
		}
	})
}
