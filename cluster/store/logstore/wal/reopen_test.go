package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// pageCache tracks which writes have not reached the disk. As in Linux, a sync that fails
// forgets that the pages are dirty.
type pageCache struct {
	failSync    error
	dirty, lost map[string][]int64 // offsets of frames, by file name
	namesSynced bool
}

func (c *pageCache) Writing(f *os.File, _ []byte, at int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	name := nameOf(filepath.Dir(f.Name()), info)
	c.dirty[name] = append(c.dirty[name], at)
	c.lost[name] = append(c.lost[name], at)
	return nil
}

func (c *pageCache) Syncing(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	name := nameOf(filepath.Dir(f.Name()), info)
	if c.failSync == nil {
		c.lost[name] = slices.DeleteFunc(c.lost[name], func(at int64) bool { return slices.Contains(c.dirty[name], at) })
	}
	delete(c.dirty, name)
	return c.failSync
}

func (c *pageCache) SyncingNames(string) error {
	c.namesSynced = true
	return nil
}

// nameOf returns the present name of a file, which may have been renamed since it was opened.
func nameOf(dir string, file os.FileInfo) string {
	names, _ := filepath.Glob(filepath.Join(dir, "*"+suffix)) // the pattern is valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil && os.SameFile(info, file) {
			return name
		}
	}
	return ""
}

// A process ends between a write and its sync. The next one reads the frame from the page cache,
// and must make it durable before it relies on it (S18).
func TestOpenSyncsWhatItRead(t *testing.T) {
	for name, size := range map[string]int{"a batch": 10, "a seal": small / 2} {
		t.Run(name, func(t *testing.T) {
			cache := &pageCache{dirty: map[string][]int64{}, lost: map[string][]int64{}}
			l := open(t, create(t, small), small)
			l.SetDisk(cache)
			must(t, l.Append(batch(1, 1, small/2)))
			cache.failSync = errors.New("input/output error")
			if l.Append(batch(2, 2, size)) == nil {
				t.Fatal("the sync did not fail")
			}
			must(t, l.Close())
			if _, err := openOn(cache, l.dir, small, accept); !errors.Is(err, cache.failSync) {
				t.Fatalf("open on a disk that cannot sync: %v", err)
			}

			cache.failSync, cache.namesSynced = nil, false
			l, err := openOn(cache, l.dir, small, accept)
			must(t, err)
			defer l.Close()
			for file, frames := range cache.lost {
				if len(frames) > 0 {
					t.Errorf("a power cut would lose the frames at %v of %s", frames, file)
				}
			}
			if !cache.namesSynced {
				t.Error("the names of the segments were not synced")
			}
		})
	}
}
