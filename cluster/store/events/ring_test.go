package events

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// smallConfig returns a configuration with limits that a test reaches quickly.
func smallConfig(t *testing.T) Config {
	return Config{
		Dir: t.TempDir(), Owner: "c/n1", MemoryEvents: 64, MemoryBytes: 1 << 20, DiskBytes: 1 << 20, SegmentBytes: 128 << 10,
		Logger: slog.New(slog.DiscardHandler),
	}
}

func openRing(t *testing.T, cfg Config) *Ring {
	t.Helper()
	r := Open(cfg)
	t.Cleanup(r.Close)
	return r
}

// longText is the padding that makes an event large.
var longText = string(bytes.Repeat([]byte("e"), MaxErrorBytes))

// appendEntry appends an entry with n events, whose fields encode their position.
func appendEntry(r *Ring, index uint64, n int) {
	var enc Encoder
	enc.Begin(index, 1, int64(index))
	for sub := range n {
		*enc.Next() = Event{Type: Created, Task: index*1000 + uint64(sub), Queue: "q", Error: longText[:index%MaxErrorBytes]}
		enc.Add()
	}
	record, events := enc.Record()
	r.Append(index, record, events)
	r.Publish()
}

// appendEntries appends the entries in [from, to]. Every third entry has no events.
func appendEntries(r *Ring, from, to uint64) {
	for i := from; i <= to; i++ {
		if i%3 == 0 {
			r.AppendEmpty(i)
		} else {
			appendEntry(r, i, int(i%5)+1)
		}
	}
}

// readAndVerify reads from a position through entry to, checks that no event is missing or
// duplicated, and returns the number of events.
func readAndVerify(t *testing.T, r *Ring, from Cursor, to uint64) (int, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := r.Stream(from, Filter{})
	defer s.Close()
	at := from.Index
	sub := from.Sub
	n := 0
	for s.Cursor().Index <= to {
		if err := s.More(ctx); err != nil {
			return n, err
		}
		for {
			e, err := s.Event()
			if err != nil {
				t.Fatal(err)
			}
			if e == nil {
				break
			}
			for at != e.Index || sub == uint32(at%5)+1 {
				if (at%3 != 0 && sub != uint32(at%5)+1) || at > e.Index {
					t.Fatalf("event %s after %d.%d", e.Cursor(), at, sub)
				}
				at, sub = at+1, 0
			}
			sub++
			if e.Sub != sub || e.Task != at*1000+uint64(sub)-1 || e.Now != int64(at) || e.Error != longText[:at%MaxErrorBytes] {
				t.Fatalf("event %s is %+v, want %d.%d", e.Cursor(), e, at, sub)
			}
			n++
		}
	}
	return n, nil
}

func mustReadAndVerify(t *testing.T, r *Ring, from Cursor, to uint64) {
	t.Helper()
	if n, err := readAndVerify(t, r, from, to); err != nil || n == 0 {
		t.Fatalf("from %s to %d: %d events, %v", from, to, n, err)
	}
}

// wantCompacted checks that reading at entry from fails with a CompactedError, and returns the
// oldest retained entry.
func wantCompacted(t *testing.T, r *Ring, from uint64) uint64 {
	t.Helper()
	_, err := readAndVerify(t, r, Cursor{Index: from}, from)
	gone, ok := errors.AsType[*CompactedError](err)
	if !ok {
		t.Fatalf("from %d: %v, want it compacted", from, err)
	}
	if oldest, _ := r.Range(); gone.Oldest < from || gone.Oldest > oldest {
		t.Fatalf("from %d: compacted up to %d, the ring begins at %d", from, gone.Oldest, oldest)
	}
	return gone.Oldest
}

func TestReadsSpanSegmentsAndMemory(t *testing.T) {
	r := openRing(t, smallConfig(t))
	const last = 4000
	appendEntries(r, 1, last)
	mustFlush(t, r)
	st := r.Stats()
	if st.Oldest != 1 || st.Last != last || st.Segments < 2 || st.MemoryEvents > 8000 || st.MemoryEvents < 64 {
		t.Fatalf("the ring is %+v", st)
	}
	mustReadAndVerify(t, r, Cursor{}, last)
	mustReadAndVerify(t, r, Cursor{Index: 1001, Sub: 2}, last)
	mustReadAndVerify(t, r, Cursor{Index: last - 3}, last)
}

// Events beyond the size limits are compacted, and readers are told so.
func TestEventsBeyondSizeLimitAreCompacted(t *testing.T) {
	cfg := smallConfig(t)
	cfg.DiskBytes = 256 << 10
	r := openRing(t, cfg)
	const last = 8000
	for i := uint64(1); i <= last; i += 100 {
		appendEntries(r, i, i+99)
		mustFlush(t, r)
	}
	st := r.Stats()
	if most := cfg.DiskBytes + cfg.SegmentBytes + 2*maxChunkBytes; st.SegmentBytes > most || st.SegmentBytes < cfg.DiskBytes/2 {
		t.Errorf("segments have %d bytes, at most %d may", st.SegmentBytes, most)
	}
	files, sum := 0, int64(0)
	list, _ := os.ReadDir(cfg.Dir)
	for _, f := range list {
		info, _ := f.Info()
		files, sum = files+1, sum+info.Size()
	}
	if sum != st.SegmentBytes || files != st.Segments {
		t.Errorf("%d files with %d bytes, the ring says %+v", files, sum, st)
	}
	oldest := wantCompacted(t, r, 1)
	if oldest != st.Oldest || oldest < 2 {
		t.Errorf("compacted up to %d: %+v", oldest, st)
	}
	mustReadAndVerify(t, r, Cursor{Index: oldest}, last)
	if got := r.Stats(); got.Compacted != 1 || got.SegmentsFailed != 0 {
		t.Errorf("counted %+v", got)
	}
}

// StreamAll starts at the events that are the oldest at the time of its first read.
func TestStreamAllStartsAtOldestOnFirstRead(t *testing.T) {
	cfg := smallConfig(t)
	cfg.Dir = ""
	r := openRing(t, cfg)
	appendEntries(r, 1, 10)
	s := r.StreamAll(Filter{})
	defer s.Close()
	appendEntries(r, 11, 4000)
	if err := s.More(t.Context()); err != nil {
		t.Fatal(err)
	}
	e, err := s.Event()
	if oldest, _ := r.Range(); err != nil || e.Index < oldest || e.Index > oldest+1 || oldest == 1 {
		t.Errorf("begins with %v, %v; the oldest entry is %d", e, err, oldest)
	}
}

func TestMemoryOnly(t *testing.T) {
	cfg := smallConfig(t)
	cfg.Dir = ""
	r := openRing(t, cfg)
	appendEntries(r, 1, 4000)
	mustFlush(t, r)
	oldest := wantCompacted(t, r, 1)
	mustReadAndVerify(t, r, Cursor{Index: oldest}, 4000)
	r.Close()
	if _, err := readAndVerify(t, r, Cursor{Index: 4001}, 4001); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed ring: %v", err)
	}
}

// readRecords returns the stored records of all entries through to.
func readRecords(t *testing.T, r *Ring, to uint64) []byte {
	t.Helper()
	var all []byte
	x := pageReader{ring: r, nextIndex: 1}
	defer x.closeFile()
	for x.nextIndex <= to {
		p, err := x.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p.records...)
	}
	return all
}

// Replayed entries are not stored twice, and replay restores the entries that a crash lost.
func TestReplayAfterRestartAddsNoDuplicates(t *testing.T) {
	cfg := smallConfig(t)
	whole := openRing(t, smallConfig(t))
	appendEntries(whole, 1, 3000)
	want := readRecords(t, whole, 3000)
	for replayFrom := range map[uint64]bool{1: true, 900: true, 1001: true} {
		cfg.Dir = filepath.Join(t.TempDir(), "events")
		r := openRing(t, cfg)
		appendEntries(r, 1, 1000)
		r.Close()
		r = openRing(t, cfg)
		if oldest, last := r.Range(); oldest != 1 || last != 1000 || !r.HasEntry(1000) || r.HasEntry(1001) {
			t.Fatalf("opened with %d to %d", oldest, last)
		}
		r.SkipTo(replayFrom - 1) // the snapshot from which the log is replayed
		appendEntries(r, replayFrom, 3000)
		mustReadAndVerify(t, r, Cursor{}, 3000)
		if got := readRecords(t, r, 3000); !bytes.Equal(got, want) {
			t.Errorf("replayed from %d, the ring has other bytes", replayFrom)
		}
		r.Close()
	}
}

// A state from another master compacts all earlier events, including those on disk.
func TestSkipToCompactsEarlierEvents(t *testing.T) {
	cfg := smallConfig(t)
	r := openRing(t, cfg)
	appendEntries(r, 1, 1000)
	mustFlush(t, r)
	waits := make(chan error, 1)
	go func() { _, err := readAndVerify(t, r, Cursor{Index: 1001}, 1001); waits <- err }()
	r.SkipTo(2000) // the reader may or may not be waiting yet
	if err := <-waits; err == nil {
		t.Error("a reader did not hear of the gap")
	}
	if oldest := wantCompacted(t, r, 999); oldest != 2001 {
		t.Errorf("compacted up to %d", oldest)
	}
	appendEntries(r, 2001, 2100)
	r.Close()
	r = openRing(t, cfg)
	if oldest, last := r.Range(); oldest != 2001 || last != 2100 {
		t.Errorf("opened with %d to %d", oldest, last)
	}
	mustReadAndVerify(t, r, Cursor{Index: 2001}, 2100)
	r.SkipTo(2050) // an older snapshot, whose events the ring already has
	mustReadAndVerify(t, r, Cursor{Index: 2001}, 2100)
}

// TestTornTail truncates the newest segment at every offset.
func TestTornTail(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	cfg := smallConfig(t)
	r := openRing(t, cfg)
	appendEntries(r, 1, 20)
	mustFlush(t, r)
	appendEntries(r, 21, 40)
	r.Close()
	path := segmentPath(cfg.Dir, 1)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for n := range len(good) + 1 {
		// zeros simulate an allocated but unwritten extent
		torn := append(bytes.Clone(good[:n]), bytes.Repeat([]byte{0}, 3*(n%2))...)
		if err := os.WriteFile(path, torn, 0o600); err != nil {
			t.Fatal(err)
		}
		r := Open(cfg)
		oldest, last := r.Range()
		if want := map[bool]uint64{true: 40, false: 20}[n == len(good)]; oldest != 1 || (last != 0 && last != want) {
			t.Fatalf("cut at %d of %d: %d to %d", n, len(good), oldest, last)
		}
		appendEntries(r, 1, 60)
		mustReadAndVerify(t, r, Cursor{}, 60)
		r.Close()
	}
}

// TestCorruptSegmentIsCompacted flips a bit in the middle of an old segment. That segment and all
// older ones are compacted, and the rest remain.
func TestCorruptSegmentIsCompacted(t *testing.T) {
	cfg := smallConfig(t)
	r := openRing(t, cfg)
	appendEntries(r, 1, 4000)
	r.Close()
	path := segmentPath(cfg.Dir, 1)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 4
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	reports := 0
	cfg.OnCorruption = func(string, error) { reports++ }
	r = openRing(t, cfg)
	appendEntries(r, 4001, 4100)
	if _, err := readAndVerify(t, r, Cursor{}, 4100); !errors.As(err, new(*CompactedError)) {
		t.Fatalf("through the damage: %v", err)
	}
	if reports != 1 {
		t.Errorf("the damage was reported %d times, want once", reports)
	}
	oldest, _ := r.Range()
	mustReadAndVerify(t, r, Cursor{Index: oldest}, 4100)
	r.Close()
	r = openRing(t, cfg)
	mustReadAndVerify(t, r, Cursor{Index: oldest}, 4100)
}

// Segments of another master, or of another version, are dropped.
func TestSegmentsOfOtherOwnerAreDropped(t *testing.T) {
	cfg := smallConfig(t)
	r := openRing(t, cfg)
	appendEntries(r, 1, 100)
	r.Close()
	cfg.Owner = "c/n2"
	r = openRing(t, cfg)
	if oldest, last := r.Range(); oldest != 1 || last != 0 {
		t.Errorf("opened with %d to %d", oldest, last)
	}
	mustFlush(t, r)
	if list, _ := os.ReadDir(cfg.Dir); len(list) > 1 {
		t.Errorf("%d files are left", len(list))
	}
	cfg.Dir = filepath.Join(cfg.Dir, segmentPath("", 0)) // the directory's path is a regular file
	if err := os.WriteFile(cfg.Dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r = openRing(t, cfg)
	appendEntries(r, 1, 100)
	mustReadAndVerify(t, r, Cursor{Index: 1}, 100)
}

// TestConcurrentReadersMissNoEvents appends while readers of different speeds read. No reader
// misses an event without getting a CompactedError.
func TestConcurrentReadersMissNoEvents(t *testing.T) {
	cfg := smallConfig(t)
	cfg.DiskBytes = 512 << 10
	r := openRing(t, cfg)
	const last = 20_000
	var wg sync.WaitGroup
	for k := range 4 {
		wg.Go(func() {
			from := Cursor{}
			for from.Index <= last {
				to := min(from.Index+uint64(1+k*997), last)
				_, err := readAndVerify(t, r, from, to)
				if gone, ok := errors.AsType[*CompactedError](err); ok {
					to, err = gone.Oldest-1, nil
				}
				if err != nil {
					t.Error(err)
					return
				}
				from = Cursor{Index: to + 1}
			}
		})
	}
	appendEntries(r, 1, last)
	wg.Wait()
}

func TestFilter(t *testing.T) {
	r := openRing(t, smallConfig(t))
	var enc Encoder
	enc.Begin(1, 1, 1)
	for i := range uint64(10) {
		*enc.Next() = Event{Type: []Type{Created, Assigned}[i%2], Task: i / 2, Queue: []string{"a", "b"}[i/5], Worker: fmt.Sprint("w", i%3), Batch: i}
		enc.Add()
	}
	record, n := enc.Record()
	r.Append(1, record, n)
	created := Filter{}
	created.Want(Created)
	created.Want(Dead)
	for _, tt := range []struct {
		f    Filter
		want int
	}{{Filter{}, 10}, {created, 5}, {Filter{Task: 3}, 2}, {Filter{Queue: "b"}, 5}, {Filter{Worker: "w0"}, 4}, {Filter{Batch: 9}, 1}, {Filter{Queue: "c"}, 0}} {
		s := r.Stream(Cursor{}, tt.f)
		if err := s.More(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := 0
		for e, _ := s.Event(); e != nil; e, _ = s.Event() {
			got++
		}
		if got != tt.want || s.Cursor() != (Cursor{Index: 2}) {
			t.Errorf("%+v chooses %d and ends at %s, want %d", tt.f, got, s.Cursor(), tt.want)
		}
		s.Close()
	}
	if n := r.Stats().Streams; n != 0 {
		t.Errorf("%d streams are open", n)
	}
}

func BenchmarkAppend(b *testing.B) {
	cfg := DefaultConfig()
	cfg.Dir = b.TempDir()
	r := Open(cfg)
	defer r.Close()
	var enc Encoder
	index := uint64(0)
	for b.Loop() { // an entry of 64 events
		index++
		enc.Begin(index, 7, int64(index))
		for i := range uint64(64) {
			*enc.Next() = Event{Type: Completed, Principal: "worker:w1", Task: index*64 + i, Queue: "mail", Kind: "send", Fence: index*64 + i, Session: 12, Worker: "w1"}
			enc.Add()
		}
		record, n := enc.Record()
		r.Append(index, record, n)
		r.Publish()
	}
}
