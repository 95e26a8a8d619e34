package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// smallSegment is a segment size at which tests fill many segments.
const smallSegment = 4 << 10

func acceptAll(*raft.Log) error { return nil }

// makeEntry returns an entry whose content is derived from index and size.
func makeEntry(index uint64, size int) *raft.Log {
	return &raft.Log{
		Index: index, Term: 1 + index/100, Type: raft.LogCommand,
		Data:       bytes.Repeat([]byte{byte(index), byte(index >> 8), 0xa5}, size/3+1)[:size],
		Extensions: fmt.Append(nil, "x", index), AppendedAt: time.Unix(int64(index), 5).UTC(),
	}
}

func makeBatch(lo, hi uint64, size int) []*raft.Log {
	var logs []*raft.Log
	for i := lo; i <= hi; i++ {
		logs = append(logs, makeEntry(i, size))
	}
	return logs
}

func createLog(t testing.TB, size int64) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "wal")
	if _, err := Create(dir, size); err != nil {
		t.Fatal(err)
	}
	return dir
}

func openLog(t testing.TB, dir string, size int64) *Log {
	t.Helper()
	l, err := Open(dir, size, acceptAll)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func reopen(t testing.TB, l *Log) *Log {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return openLog(t, l.dir, l.segmentSize)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func entriesEqual(a, b *raft.Log) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && bytes.Equal(a.Data, b.Data) &&
		bytes.Equal(a.Extensions, b.Extensions) && a.AppendedAt.Equal(b.AppendedAt)
}

// wantEntries fails the test unless the log holds exactly want.
func wantEntries(t testing.TB, l *Log, want []*raft.Log) {
	t.Helper()
	first, last := uint64(0), uint64(0)
	if len(want) > 0 {
		first, last = want[0].Index, want[len(want)-1].Index
	}
	if l.First() != first || l.Last() != last {
		t.Fatalf("log is %d to %d, want %d to %d", l.First(), l.Last(), first, last)
	}
	var got raft.Log
	for _, e := range want {
		if found, err := l.Get(e.Index, &got); !found || err != nil || !entriesEqual(&got, e) {
			t.Fatalf("entry %d = %+v, %v, %v, want %+v", e.Index, got, found, err, e)
		}
	}
	for _, outside := range []uint64{0, first - 1, last + 1} {
		if found, err := l.Get(outside, &got); found || err != nil {
			t.Fatalf("entry %d: found %v, %v", outside, found, err)
		}
	}
}

func segmentPaths(t testing.TB, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix))
	must(t, err)
	return found
}

func TestAppendAndReopen(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	wantEntries(t, l, nil)
	must(t, l.Append(makeBatch(7, 9, 10))) // the first entry may have any index
	must(t, l.Append([]*raft.Log{{Index: 10, Term: 3, Type: raft.LogConfiguration}}))
	must(t, l.Append(makeBatch(11, 60, 300)))
	want := slices.Concat(makeBatch(7, 9, 10), []*raft.Log{{Index: 10, Term: 3, Type: raft.LogConfiguration}}, makeBatch(11, 60, 300))
	wantEntries(t, l, want)
	if n := len(segmentPaths(t, l.dir)); n < 2 {
		t.Errorf("%d segments: the test does not cross one's end", n)
	}
	for range 2 {
		l = reopen(t, l)
		wantEntries(t, l, want)
	}
	must(t, l.Append(makeBatch(61, 61, 10)))
	wantEntries(t, reopen(t, l), append(want, makeEntry(61, 10)))
}

// A batch that is larger than a segment gets a segment of its own.
func TestLargeBatch(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	must(t, l.Append(makeBatch(1, 3, 100)))
	must(t, l.Append(makeBatch(4, 4, 3*smallSegment)))
	must(t, l.Append(makeBatch(5, 6, 100)))
	wantEntries(t, reopen(t, l), slices.Concat(makeBatch(1, 3, 100), makeBatch(4, 4, 3*smallSegment), makeBatch(5, 6, 100)))
}

// Only one small frame in hundreds writes to fresh blocks, and a file's old contents are
// overwritten before the next frames reach them.
func TestBlocksAreWrittenAhead(t *testing.T) {
	const size = 1 << 20
	l := openLog(t, createLog(t, size), size)
	tail := func() *segment { return l.segments[len(l.segments)-1] }
	var want []*raft.Log
	add := func(n int) {
		t.Helper()
		e := makeEntry(l.Last()+1, n)
		must(t, l.Append([]*raft.Log{e}))
		want = append(want, e)
	}
	ahead := func() []byte {
		t.Helper()
		b := make([]byte, tail().writtenUpTo-tail().end)
		_, err := tail().file.ReadAt(b, tail().end)
		must(t, err)
		return bytes.Trim(b, "\x00")
	}
	add(100)
	first := tail().writtenUpTo
	for tail().end+1000 < first {
		add(500)
	}
	if used := tail().writtenUpTo; used != first || first < 200<<10 {
		t.Errorf("written up to byte %d, after the first frame up to %d", used, first)
	}
	for range 5 {
		add(500)
	}
	if tail().writtenUpTo == first || len(ahead()) > 0 {
		t.Errorf("written up to byte %d and then nothing, the log ends at %d, with %q behind it", first, tail().end, ahead())
	}
	for tail().end < tail().writtenUpTo {
		add(100 << 10)
	}
	for tail().end+500 < tail().skipFillUntil {
		add(100)
		if tail().writtenUpTo != tail().end {
			t.Fatalf("a frame near a large one, which ends at byte %d, was written ahead up to %d", tail().end, tail().writtenUpTo)
		}
	}
	// Remnants of a torn write, or of the file's previous use, are overwritten.
	_, err := tail().file.WriteAt(bytes.Repeat([]byte("old"), 100), tail().end+2000)
	must(t, err)
	add(500)
	if len(ahead()) > 0 {
		t.Errorf("%q behind the log's end", ahead())
	}
	for len(l.segments) == 1 { // zeros are written up to the end of the file, but not beyond
		add(500)
	}
	if l.segments[0].writtenUpTo > size {
		t.Errorf("written up to byte %d of %d", l.segments[0].writtenUpTo, size)
	}
	wantEntries(t, reopen(t, l), want)
}

func TestAppendRejectsGaps(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	must(t, l.Append(makeBatch(1, 3, 10)))
	for _, logs := range [][]*raft.Log{makeBatch(3, 3, 1), makeBatch(5, 5, 1), {makeEntry(4, 1), makeEntry(6, 1)}} {
		if err := l.Append(logs); err == nil {
			t.Errorf("entries from %d were appended", logs[0].Index)
		}
	}
	wantEntries(t, reopen(t, l), makeBatch(1, 3, 10))
}

// TestModel runs random operations, including reopening, and compares the log with a slice.
func TestModel(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		size := int64(smallSegment) << (seed % 2 * 4) // segments of one block, and of several
		l := openLog(t, createLog(t, size), size)
		var want []*raft.Log
		next := 1 + rng.Uint64N(5)
		for range 200 {
			switch op := rng.IntN(12); {
			case op < 7:
				logs := makeBatch(next, next+rng.Uint64N(4), rng.IntN(int(size)/6))
				for _, e := range logs {
					e.Term += seed
				}
				must(t, l.Append(logs))
				want = append(want, logs...)
			case op < 9 && len(want) > 0:
				n := rng.IntN(len(want)) + 1
				must(t, l.DropFront(want[n-1].Index))
				want = want[n:]
			case op < 10 && len(want) > 0:
				n := rng.IntN(len(want) + 1)
				if n < len(want) {
					must(t, l.DropBack(want[n].Index))
					want = want[:n]
				}
			case op < 11:
				must(t, l.Mark())
			default:
				l = reopen(t, l)
			}
			switch {
			case len(want) > 0:
				next = want[len(want)-1].Index + 1
			case rng.IntN(2) == 0:
				next += rng.Uint64N(50) // after a snapshot, the log may resume at a later index
			}
			wantEntries(t, l, want)
		}
		wantEntries(t, reopen(t, l), want)
	}
}

// Segments that a deletion leaves empty are reused or removed.
func TestFilesAreFreed(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	for i := uint64(1); i <= 400; i++ {
		must(t, l.Append(makeBatch(i, i, 200)))
		if i > 20 {
			must(t, l.DropFront(i-20))
		}
	}
	if n := len(segmentPaths(t, l.dir)); n > 4 {
		t.Errorf("%d segments hold 20 entries", n)
	}
	if n := l.FileBytes(); n > 6*smallSegment {
		t.Errorf("files take %d bytes", n)
	}
	wantEntries(t, reopen(t, l), makeBatch(381, 400, 200))
}

// The old frames in a reused file are never read as part of the log.
func TestStaleFramesInReusedFileAreIgnored(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	for i := uint64(1); i <= 100; i++ { // reuses each file many times
		must(t, l.Append(makeBatch(i, i, 500)))
		must(t, l.DropFront(i-1))
		if i%9 == 0 {
			l = reopen(t, l)
			wantEntries(t, l, makeBatch(i, i, 500))
		}
	}
}

func TestIdentify(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	id, err := Create(dir, smallSegment)
	must(t, err)
	if got, err := Identify(dir); got != id || err != nil {
		t.Errorf("id = %x, %v, want %x", got, err, id)
	}
	if _, err := Identify(filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error = %v", err)
	}
}

// BenchmarkAppend writes one batch of 8 KiB, durably.
func BenchmarkAppend(b *testing.B) {
	l := openLog(b, createLog(b, DefaultSegmentBytes), DefaultSegmentBytes)
	data := make([]byte, 8<<10)
	next := uint64(1)
	b.ReportAllocs()
	for b.Loop() {
		must(b, l.Append([]*raft.Log{{Index: next, Term: 1, Data: data}}))
		next++
	}
}
