package archive

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/taskraft/taskraft/fsm"
)

// fakeSpillDisk holds the pieces to which a state machine spills all its finished tasks.
type fakeSpillDisk struct {
	pieces []weak.Pointer[fakePiece]
}

type fakePiece struct{ data []byte }

func (p *fakePiece) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(p.data).ReadAt(b, at)
}

func (w *testEnv) enableSpill() *fakeSpillDisk {
	d := new(fakeSpillDisk)
	w.m.Spill(&fsm.Spill{Eager: true, Keep: func(b []byte) io.ReaderAt {
		p := &fakePiece{bytes.Clone(b)}
		d.pieces = append(d.pieces, weak.Make(p))
		return p
	}})
	return d
}

// corrupt alters the payloads that contain text.
func (d *fakeSpillDisk) corrupt(text string) {
	for _, p := range d.pieces {
		if p := p.Value(); p != nil {
			p.data = bytes.ReplaceAll(p.data, []byte(text), bytes.ToUpper([]byte(text)))
		}
	}
}

func (d *fakeSpillDisk) piecesInUse() (n int) {
	runtime.GC()
	for _, p := range d.pieces {
		if p.Value() != nil {
			n++
		}
	}
	return n
}

func TestSearchReturnsUnreadTasksWithPayload(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.enableSpill()
		a := w.open(w.config(t.TempDir()))
		ids := w.runTasks("mail", 20, 50)
		w.setRetainCount("mail", 0)
		found, err := a.Search(t.Context(), Query{Low: ids[6], High: ids[6], Limit: 1})
		if err != nil || len(found.Records) != 1 || !bytes.HasPrefix(found.Records[0].Payload, []byte("<mail-6>")) {
			t.Errorf("found %+v, %v", found, err)
		}
		wantTaskCount(t, a, 20)
	})
}

func TestUnreadableTaskDoesNotAffectOthers(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		disk := w.enableSpill()
		var reports atomic.Int32
		cfg := w.config(t.TempDir())
		cfg.OnCorruption = func(string, error) { reports.Add(1) }
		a := w.open(cfg)
		w.runTasks("mail", 20, 50)
		disk.corrupt("<mail-6>")
		w.setRetainCount("mail", 0)
		mustFlush(t, a)
		if n := reports.Load(); n != 1 {
			t.Errorf("the damage was reported %d times", n)
		}
		if ids, incomplete := findAll(t, a, Query{Limit: 100}); len(ids) != 19 || !incomplete || a.Stats().Missing != 1 {
			t.Errorf("%d tasks, incomplete: %v; %+v", len(ids), incomplete, a.Stats())
		}
	})
}

func TestFullDiskStillReleasesSpilledPieces(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		disk := w.enableSpill()
		var full atomic.Bool
		cfg := w.config(t.TempDir())
		cfg.BeforeWrite = func() error {
			if full.Load() {
				return errors.New("no space left")
			}
			return nil
		}
		a := w.open(cfg)
		w.runTasks("mail", 2000, 500)
		full.Store(true)
		w.setRetainCount("mail", 0)
		w.log = nil
		if a.Flush(t.Context()) == nil {
			t.Error("a flush to a full disk has succeeded")
		}
		if n := disk.piecesInUse(); n > 0 {
			t.Errorf("%d pieces of the table are still in use", n)
		}
		full.Store(false)
		time.Sleep(time.Minute)
		synctest.Wait()
		wantOnDisk(t, cfg.Dir, 2000)
	})
}
