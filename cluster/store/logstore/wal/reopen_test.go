package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// pageCache tracks which writes have not reached the disk. As in Linux, a failed sync marks the
// dirty pages as clean.
type pageCache struct {
	failSync    error
	dirty, lost map[string][]int64 // offsets of frames, by file name
	namesSynced bool
}

func (c *pageCache) Writing(f *os.File, _ []byte, offset int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	name := currentPath(filepath.Dir(f.Name()), info)
	c.dirty[name] = append(c.dirty[name], offset)
	c.lost[name] = append(c.lost[name], offset)
	return nil
}

func (c *pageCache) Syncing(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	name := currentPath(filepath.Dir(f.Name()), info)
	if c.failSync == nil {
		c.lost[name] = slices.DeleteFunc(c.lost[name], func(offset int64) bool { return slices.Contains(c.dirty[name], offset) })
	}
	delete(c.dirty, name)
	return c.failSync
}

func (c *pageCache) SyncingNames(string) error {
	c.namesSynced = true
	return nil
}

// currentPath returns the current path of a file, which may have been renamed since it was opened.
func currentPath(dir string, file os.FileInfo) string {
	names, _ := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix)) // the pattern is valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil && os.SameFile(info, file) {
			return name
		}
	}
	return ""
}

// A process exits between a write and its sync. The next process reads the frame from the page
// cache, and must make it durable before relying on it (S18).
func TestOpenSyncsWhatItRead(t *testing.T) {
	for name, size := range map[string]int{"a batch": 10, "a seal": smallSegment / 2} {
		t.Run(name, func(t *testing.T) {
			cache := &pageCache{dirty: map[string][]int64{}, lost: map[string][]int64{}}
			l := openLog(t, createLog(t, smallSegment), smallSegment)
			l.SetDisk(cache)
			must(t, l.Append(makeBatch(1, 1, smallSegment/2)))
			cache.failSync = errors.New("input/output error")
			if l.Append(makeBatch(2, 2, size)) == nil {
				t.Fatal("the sync did not fail")
			}
			must(t, l.Close())
			if _, err := openWithDisk(cache, l.dir, smallSegment, acceptAll); !errors.Is(err, cache.failSync) {
				t.Fatalf("open on a disk that cannot sync: %v", err)
			}

			cache.failSync, cache.namesSynced = nil, false
			l, err := openWithDisk(cache, l.dir, smallSegment, acceptAll)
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
