package wal

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// listLogFiles waits for background work, and returns all files of a log and the number of spares
// among them.
func listLogFiles(t *testing.T, l *Log) (all []os.FileInfo, spare int) {
	t.Helper()
	l.spares.wg.Wait()
	names, err := filepath.Glob(filepath.Join(l.dir, "*"))
	must(t, err)
	kept, err := filepath.Glob(filepath.Join(filepath.Dir(l.dir), recycledPrefix+"*"))
	must(t, err)
	for _, name := range append(names, kept...) {
		info, err := os.Stat(name)
		must(t, err)
		all = append(all, info)
		if filepath.Ext(name) != segmentSuffix {
			spare++
		}
	}
	return all, spare
}

// growAndTrim appends ten segments of entries, and deletes all but the last entry.
func growAndTrim(t *testing.T, l *Log) {
	t.Helper()
	for range 30 {
		must(t, l.Append(makeBatch(l.Last()+1, l.Last()+1, smallSegment/4)))
		l.spares.wg.Wait() // otherwise creating a spare would race with DropFront
	}
	must(t, l.DropFront(l.Last()-1))
}

// A log that repeatedly grows and is compacted keeps using the same files.
func TestSegmentFilesAreReused(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	growAndTrim(t, l)
	growAndTrim(t, l)
	before, _ := listLogFiles(t, l)
	for _, f := range before { // holding them open prevents the reuse of their inode numbers
		held, err := os.Open(filepath.Join(l.dir, f.Name()))
		if err != nil {
			held, err = os.Open(filepath.Join(filepath.Dir(l.dir), f.Name()))
		}
		must(t, err)
		defer held.Close()
	}
	for range 5 {
		growAndTrim(t, l)
	}
	after, _ := listLogFiles(t, l)
	for _, f := range after {
		if !slices.ContainsFunc(before, func(g os.FileInfo) bool { return os.SameFile(f, g) }) {
			t.Errorf("%s is a new file", f.Name())
		}
	}
	if len(after) != len(before) || l.FileBytes() != int64(len(after))*smallSegment {
		t.Errorf("%d files of %d bytes, there were %d", len(after), l.FileBytes(), len(before))
	}
	last := l.Last()
	l = reopen(t, l)
	if l.First() != last || l.Last() != last {
		t.Errorf("entries %d to %d, want %d alone", l.First(), l.Last(), last)
	}
}

func TestSparesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, createLog(t, smallSegment), smallSegment)
		want := func(when string, n int) {
			t.Helper()
			if _, got := listLogFiles(t, l); got != n {
				t.Errorf("%s: %d spare files, want %d", when, got, n)
			}
		}
		growAndTrim(t, l)
		growAndTrim(t, l)
		_, all := listLogFiles(t, l)
		l.ReleaseSpares(false)
		want("at once", all)
		time.Sleep(spareIdleTimeout)
		l.ReleaseSpares(false)
		want("after a while", all-1)
		l.ReleaseSpares(true)
		want("on a full disk", 1)
		growAndTrim(t, l)
		must(t, l.Close())
		want("closed", 0)
		must(t, os.WriteFile(filepath.Join(filepath.Dir(l.dir), recycledPrefix+"1"), nil, 0o600))
		l = openLog(t, l.dir, smallSegment)
		want("opened", 0)
	})
}

// The first version rejects a log directory with any other file names, and an upgrade may be rolled
// back after a crash.
func TestLogDirHasOnlyNamesOfFirstVersion(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	growAndTrim(t, l)
	if _, spare := listLogFiles(t, l); spare < 2 {
		t.Fatalf("%d spare files", spare)
	}
	files, err := os.ReadDir(l.dir)
	must(t, err)
	for _, f := range files {
		if _, segment := parseName(f.Name()); !segment && f.Name() != "spare" && f.Name() != "begun" {
			t.Errorf("%s is in the log's directory", f.Name())
		}
	}
}

// An operator with a full disk may delete spares, because they look unnecessary.
func TestSparesMayBeRemoved(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	growAndTrim(t, l)
	l.spares.wg.Wait()
	for _, f := range l.spares.files {
		must(t, os.Remove(f.path))
	}
	growAndTrim(t, l)
	wantEntries(t, reopen(t, l), makeBatch(60, 60, smallSegment/4))
}

// A spare that has changed since it entered the pool is not reused. The log still opens, and no
// other file is written to.
func TestChangedSparesAreNotReused(t *testing.T) {
	foreign := bytes.Repeat([]byte{7}, smallSegment)
	for name, change := range map[string]func(t *testing.T, spare, other string){
		"truncated": func(t *testing.T, spare, _ string) { must(t, os.Truncate(spare, smallSegment/2)) },
		"extended":  func(t *testing.T, spare, _ string) { must(t, os.Truncate(spare, 2*smallSegment)) },
		"replaced by a directory": func(t *testing.T, spare, _ string) {
			must(t, os.Remove(spare))
			must(t, os.MkdirAll(filepath.Join(spare, "inner"), 0o700))
		},
		"replaced by a symbolic link": func(t *testing.T, spare, other string) {
			must(t, os.WriteFile(other, foreign, 0o600))
			must(t, os.Remove(spare))
			must(t, os.Symlink(other, spare))
		},
		"hard-linked by a backup": func(t *testing.T, spare, other string) {
			if runtime.GOOS != "linux" {
				t.Skip("link counts are read on Linux only")
			}
			must(t, os.Link(spare, other))
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := openLog(t, createLog(t, smallSegment), smallSegment)
			growAndTrim(t, l)
			l.spares.wg.Wait()
			others := map[string][]byte{}
			for _, f := range l.spares.files {
				other := filepath.Join(t.TempDir(), "other")
				change(t, f.path, other)
				others[other], _ = os.ReadFile(other) // some changes create no other file
			}
			for i := uint64(31); i <= 60; i++ {
				must(t, l.Append(makeBatch(i, i, smallSegment/4)))
			}
			wantEntries(t, reopen(t, l), makeBatch(30, 60, smallSegment/4))
			for other, before := range others {
				if after, _ := os.ReadFile(other); !bytes.Equal(before, after) {
					t.Errorf("the log wrote into %s", other)
				}
			}
		})
	}
}

func TestOverwrittenSpareIsNotUsable(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	growAndTrim(t, l)
	l.spares.wg.Wait()
	for _, f := range l.spares.files {
		if !f.isUsable(smallSegment) {
			t.Errorf("%s is untouched, and not usable", f.path)
		}
		must(t, os.WriteFile(f.path, bytes.Repeat([]byte{7}, smallSegment), 0o600))
		if f.isUsable(smallSegment) {
			t.Errorf("%s was overwritten, and is usable", f.path)
		}
	}
}

// Data written before a Cut does not outlive its segment, not even in the unused part of a later
// segment.
func TestFilesBeforeCutAreNotReused(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	secret := bytes.Repeat([]byte("secret"), smallSegment/24)
	for range 30 {
		entries := makeBatch(l.Last()+1, l.Last()+1, 1)
		entries[0].Data = secret
		must(t, l.Append(entries))
	}
	must(t, l.DropFront(15))
	_, err := l.Cut()
	must(t, err)
	must(t, l.Append(makeBatch(31, 31, 1)))
	must(t, l.DropFront(30))
	files, _ := listLogFiles(t, l)
	for _, f := range files {
		if b, err := os.ReadFile(filepath.Join(l.dir, f.Name())); err != nil || bytes.Contains(b, secret) {
			t.Errorf("%s is left with old entries: %v", f.Name(), err)
		}
	}
}
