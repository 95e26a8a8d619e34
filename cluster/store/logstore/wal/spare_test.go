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

// filesOf returns the files of a log once nothing is done to them any more.
func filesOf(t *testing.T, l *Log) (all []os.FileInfo, spare int) {
	t.Helper()
	l.spares.wg.Wait()
	names, err := filepath.Glob(filepath.Join(l.dir, "*"))
	must(t, err)
	kept, err := filepath.Glob(filepath.Join(filepath.Dir(l.dir), keptName+"*"))
	must(t, err)
	for _, name := range append(names, kept...) {
		info, err := os.Stat(name)
		must(t, err)
		if all = append(all, info); filepath.Ext(name) != suffix {
			spare++
		}
	}
	return all, spare
}

// cycle appends ten segments of entries, and deletes all but the last entry.
func cycle(t *testing.T, l *Log) {
	t.Helper()
	for range 30 {
		must(t, l.Append(batch(l.Last()+1, l.Last()+1, small/4)))
		l.spares.wg.Wait() // else it would race with DropFront for whether a spare is made
	}
	must(t, l.DropFront(l.Last()-1))
}

// A log that grows and is cut, again and again, does so in the same files.
func TestFilesAreUsedAgain(t *testing.T) {
	l := open(t, create(t, small), small)
	cycle(t, l)
	cycle(t, l)
	before, _ := filesOf(t, l)
	for _, f := range before { // while they are open, no other file gets their numbers
		held, err := os.Open(filepath.Join(l.dir, f.Name()))
		if err != nil {
			held, err = os.Open(filepath.Join(filepath.Dir(l.dir), f.Name()))
		}
		must(t, err)
		defer held.Close()
	}
	for range 5 {
		cycle(t, l)
	}
	after, _ := filesOf(t, l)
	for _, f := range after {
		if !slices.ContainsFunc(before, func(g os.FileInfo) bool { return os.SameFile(f, g) }) {
			t.Errorf("%s is a new file", f.Name())
		}
	}
	if len(after) != len(before) || l.FileBytes() != int64(len(after))*small {
		t.Errorf("%d files of %d bytes, there were %d", len(after), l.FileBytes(), len(before))
	}
	last := l.Last()
	if l = reopen(t, l); l.First() != last || l.Last() != last {
		t.Errorf("entries %d to %d, want %d alone", l.First(), l.Last(), last)
	}
}

func TestSparesAreShed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, create(t, small), small)
		want := func(when string, n int) {
			t.Helper()
			if _, got := filesOf(t, l); got != n {
				t.Errorf("%s: %d spare files, want %d", when, got, n)
			}
		}
		cycle(t, l)
		cycle(t, l)
		_, all := filesOf(t, l)
		l.ReleaseSpares(false)
		want("at once", all)
		time.Sleep(spareFor)
		l.ReleaseSpares(false)
		want("after a while", all-1)
		l.ReleaseSpares(true)
		want("on a full disk", 1)
		cycle(t, l)
		must(t, l.Close())
		want("closed", 0)
		must(t, os.WriteFile(filepath.Join(filepath.Dir(l.dir), keptName+"1"), nil, 0o600))
		l = open(t, l.dir, small)
		want("opened", 0)
	})
}

// The first version refuses a log with other files than these, and an upgrade may be undone after a crash.
func TestFirstVersionKnowsAllNames(t *testing.T) {
	l := open(t, create(t, small), small)
	cycle(t, l)
	if _, spare := filesOf(t, l); spare < 2 {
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

// Whoever has a full disk may remove what looks needless.
func TestSparesMayBeRemoved(t *testing.T) {
	l := open(t, create(t, small), small)
	cycle(t, l)
	l.spares.wg.Wait()
	for _, f := range l.spares.files {
		must(t, os.Remove(f.path))
	}
	cycle(t, l)
	holds(t, reopen(t, l), batch(60, 60, small/4))
}

// A spare that has changed since it was put aside is not reused: the log still opens, and no
// other file is written to.
func TestChangedSparesAreNotReused(t *testing.T) {
	foreign := bytes.Repeat([]byte{7}, small)
	for name, change := range map[string]func(t *testing.T, spare, other string){
		"truncated": func(t *testing.T, spare, _ string) { must(t, os.Truncate(spare, small/2)) },
		"extended":  func(t *testing.T, spare, _ string) { must(t, os.Truncate(spare, 2*small)) },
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
			l := open(t, create(t, small), small)
			cycle(t, l)
			l.spares.wg.Wait()
			others := map[string][]byte{}
			for _, f := range l.spares.files {
				other := filepath.Join(t.TempDir(), "other")
				change(t, f.path, other)
				others[other], _ = os.ReadFile(other) // some changes make no other file
			}
			for i := uint64(31); i <= 60; i++ {
				must(t, l.Append(batch(i, i, small/4)))
			}
			holds(t, reopen(t, l), batch(30, 60, small/4))
			for other, before := range others {
				if after, _ := os.ReadFile(other); !bytes.Equal(before, after) {
					t.Errorf("the log wrote into %s", other)
				}
			}
		})
	}
}

func TestOverwrittenSpareIsNotUsable(t *testing.T) {
	l := open(t, create(t, small), small)
	cycle(t, l)
	l.spares.wg.Wait()
	for _, f := range l.spares.files {
		if !f.usable(small) {
			t.Errorf("%s is untouched, and not usable", f.path)
		}
		must(t, os.WriteFile(f.path, bytes.Repeat([]byte{7}, small), 0o600))
		if f.usable(small) {
			t.Errorf("%s was overwritten, and is usable", f.path)
		}
	}
}

// Nothing that was written before a cut outlasts its segment, not even in the unused part of a later one.
func TestFilesBeforeACutAreNotUsedAgain(t *testing.T) {
	l := open(t, create(t, small), small)
	secret := bytes.Repeat([]byte("secret"), small/24)
	for range 30 {
		entries := batch(l.Last()+1, l.Last()+1, 1)
		entries[0].Data = secret
		must(t, l.Append(entries))
	}
	must(t, l.DropFront(15))
	_, err := l.Cut()
	must(t, err)
	must(t, l.Append(batch(31, 31, 1)))
	must(t, l.DropFront(30))
	files, _ := filesOf(t, l)
	for _, f := range files {
		if b, err := os.ReadFile(filepath.Join(l.dir, f.Name())); err != nil || bytes.Contains(b, secret) {
			t.Errorf("%s is left with old entries: %v", f.Name(), err)
		}
	}
}
