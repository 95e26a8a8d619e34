package wal

import (
	"os"
	"path/filepath"
	"testing"
)

// powerCutDisk simulates a disk on which file contents are durable immediately, but names only once
// the directory is synced. It simulates a power cut before every directory sync, and checks each
// time that the log survives.
type powerCutDisk struct {
	t          *testing.T
	log        *Log
	durableDir string // holds hard links under the durable names
	cuts       int
}

func (p *powerCutDisk) Writing(*os.File, []byte, int64) error { return nil }
func (p *powerCutDisk) Syncing(*os.File) error                { return nil }

func (p *powerCutDisk) SyncingNames(dir string) error {
	p.simulatePowerCut()
	must(p.t, os.RemoveAll(p.durableDir))
	must(p.t, os.Mkdir(p.durableDir, 0o700))
	files, err := os.ReadDir(dir)
	must(p.t, err)
	for _, f := range files {
		if _, segment := parseName(f.Name()); segment { // skip the spare, which changes concurrently
			must(p.t, os.Link(filepath.Join(dir, f.Name()), filepath.Join(p.durableDir, f.Name())))
		}
	}
	return nil
}

func (p *powerCutDisk) simulatePowerCut() {
	p.t.Helper()
	survivorDir := filepath.Join(p.t.TempDir(), "left")
	must(p.t, os.CopyFS(survivorDir, os.DirFS(p.durableDir)))
	l, err := Open(survivorDir, smallSegment, acceptAll)
	if err != nil {
		p.t.Fatalf("after a power cut with entries %d to %d: %v", p.log.First(), p.log.Last(), err)
	}
	if l.Last() != p.log.Last() {
		p.t.Errorf("after a power cut the log ends at %d instead of %d", l.Last(), p.log.Last())
	}
	must(p.t, l.Close())
	must(p.t, os.RemoveAll(survivorDir))
	p.cuts++
}

// Segment files are reused, and no power cut brings one back under its old name with a later
// segment's content (S18).
func TestRecycledFilesSurvivePowerCut(t *testing.T) {
	l := openLog(t, createLog(t, smallSegment), smallSegment)
	p := &powerCutDisk{t: t, log: l, durableDir: filepath.Join(t.TempDir(), "durable")}
	must(t, os.CopyFS(p.durableDir, os.DirFS(l.dir)))
	l.SetDisk(p)
	must(t, p.SyncingNames(l.dir))
	for i := uint64(1); i <= 400; i++ {
		must(t, l.Append(makeBatch(i, i, 200)))
		if i%50 == 0 {
			must(t, l.DropFront(i-20))
		}
	}
	if p.cuts < 20 {
		t.Errorf("%d power cuts, want more", p.cuts)
	}
}
