package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// populatedLogDir returns the directory of a closed log with several segments, which holds the
// entries 1 to n in batches of three. The log has an end mark only if marked is set.
func populatedLogDir(t testing.TB, n uint64, marked bool) string {
	t.Helper()
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	for i := uint64(1); i <= n; i += 3 {
		must(t, l.Append(makeBatch(i, i+2, 50)))
	}
	if marked {
		must(t, l.Mark())
	}
	must(t, l.Close())
	return l.dir
}

// lastSegmentEnd returns the last segment's path, and the offset at which its last frame ends.
func lastSegmentEnd(t testing.TB, dir string) (path string, end int64) {
	t.Helper()
	l := openLog(t, dir, smallSegment)
	s := l.segments[len(l.segments)-1]
	path, end = filepath.Join(dir, segmentName(s.number)), s.end
	must(t, l.Close())
	return path, end
}

// TestTornWrite truncates the last write at every 16th byte. All earlier entries survive, and all
// entries of the torn write are dropped.
func TestTornWrite(t *testing.T) {
	const n = 30
	dir := populatedLogDir(t, n, false)
	path, end := lastSegmentEnd(t, dir)
	good, err := os.ReadFile(path)
	must(t, err)
	size := frameSize(batchSize(makeBatch(n-2, n, 50)))
	for cut := end - size; cut < end; cut += 16 {
		torn := bytes.Clone(good)
		clear(torn[cut:])
		must(t, os.WriteFile(path, torn, 0o600))
		l := openLog(t, dir, smallSegment)
		wantEntries(t, l, makeBatch(1, n-3, 50))
		if cut > end-size+frameHeaderSize && l.TornBytes() == 0 {
			t.Errorf("cut at %d: nothing is said of the torn write", cut)
		}
		must(t, l.Append(makeBatch(n-2, n-1, 20)))
		l = reopen(t, l)
		wantEntries(t, l, append(makeBatch(1, n-3, 50), makeBatch(n-2, n-1, 20)...))
		must(t, l.Close())
	}
}

// With an end mark, every flipped bit in the log's data is detected.
func TestFlippedBits(t *testing.T) {
	const n = 90
	dir := populatedLogDir(t, n, true)
	_, end := lastSegmentEnd(t, dir)
	paths := segmentPaths(t, dir)
	rng := rand.New(rand.NewPCG(3, 4))
	refused := 0
	for round := range 160 {
		path := paths[round%len(paths)]
		good, err := os.ReadFile(path)
		must(t, err)
		within := int64(len(good))
		if path == paths[len(paths)-1] {
			within = end
		}
		bad := bytes.Clone(good)
		offset := rng.Int64N(within)
		bad[offset] ^= 1 << rng.IntN(8)
		must(t, os.WriteFile(path, bad, 0o600))
		l, err := Open(dir, smallSegment, acceptAll)
		switch {
		case err == nil: // the bit was harmless: after a segment's seal, or in the end mark
			wantEntries(t, l, makeBatch(1, n, 50))
			must(t, l.Close())
		case errors.Is(err, ErrDamaged):
			refused++
		default:
			t.Fatalf("byte %d of %s: %v is not ErrDamaged", offset, path, err)
		}
		must(t, os.WriteFile(path, good, 0o600))
	}
	t.Logf("%d of 160 refused, the others hit unused bytes", refused)
	if refused < 120 {
		t.Error("too few: does the damage hit anything?")
	}
}

// Open rejects missing, truncated and foreign segment files.
func TestMissingOrForeignSegmentsAreRejected(t *testing.T) {
	middle := func(paths []string) string { return paths[len(paths)/2] }
	for name, spoil := range map[string]func(t *testing.T, dir string, paths []string){
		"a segment is missing": func(t *testing.T, _ string, paths []string) { must(t, os.Remove(middle(paths))) },
		"the first is missing": func(t *testing.T, _ string, paths []string) { must(t, os.Remove(paths[0])) },
		"all are missing":      func(t *testing.T, _ string, paths []string) { removeAll(t, paths) },
		"truncated":            func(t *testing.T, _ string, paths []string) { must(t, os.Truncate(middle(paths), 1000)) },
		"truncated to nothing": func(t *testing.T, _ string, paths []string) { must(t, os.Truncate(middle(paths), 0)) },
		"the tail is truncated": func(t *testing.T, _ string, paths []string) {
			must(t, os.Truncate(paths[len(paths)-1], smallSegment/2))
		},
		"the tail is zero": func(t *testing.T, _ string, paths []string) {
			must(t, os.WriteFile(paths[len(paths)-1], make([]byte, smallSegment), 0o600))
		},
		"another's segment": func(t *testing.T, _ string, paths []string) {
			copyFile(t, middle(paths), segmentPaths(t, populatedLogDir(t, 90, true))[len(paths)/2])
		},
		"an older segment's copy": func(t *testing.T, _ string, paths []string) { copyFile(t, middle(paths), paths[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := populatedLogDir(t, 90, true)
			spoil(t, dir, segmentPaths(t, dir))
			if l, err := Open(dir, smallSegment, acceptAll); !errors.Is(err, ErrDamaged) {
				t.Errorf("error = %v, want ErrDamaged", err)
				if err == nil {
					l.Close()
				}
			}
		})
	}
}

func removeAll(t *testing.T, paths []string) {
	for _, p := range paths {
		must(t, os.Remove(p))
	}
}

func copyFile(t *testing.T, to, from string) {
	t.Helper()
	b, err := os.ReadFile(from)
	must(t, err)
	must(t, os.WriteFile(to, b, 0o600))
}

// Open fails if the caller's check rejects an entry.
func TestOpenFailsIfCheckRejectsEntry(t *testing.T) {
	dir := populatedLogDir(t, 9, true)
	bad := errors.New("bad entry")
	_, err := Open(dir, smallSegment, func(l *raft.Log) error {
		if l.Index == 5 {
			return bad
		}
		return nil
	})
	if !errors.Is(err, bad) {
		t.Errorf("error = %v", err)
	}
}

// FuzzSegment checks that no contents of the last segment make Open panic, or yield entries that
// were not stored.
func FuzzSegment(f *testing.F) {
	dir := populatedLogDir(f, 30, false)
	path, _ := lastSegmentEnd(f, dir)
	good, err := os.ReadFile(path)
	must(f, err)
	f.Add(uint32(0), []byte{1})
	f.Add(uint32(64), []byte{0xff, 0xff, 0xff, 0xff})
	f.Add(uint32(68), []byte{4})
	f.Fuzz(func(t *testing.T, offset uint32, change []byte) {
		bad := bytes.Clone(good)
		copy(bad[int(offset)%len(bad):], change)
		must(t, os.WriteFile(path, bad, 0o600))
		l, err := Open(dir, smallSegment, acceptAll)
		if err != nil {
			return
		}
		defer l.Close()
		var got raft.Log
		for i := l.First(); i <= l.Last() && i > 0; i++ {
			if found, err := l.Get(i, &got); !found || err != nil || !entriesEqual(&got, makeEntry(i, 50)) {
				t.Fatalf("entry %d = %+v, %v, %v", i, got, found, err)
			}
		}
	})
}
