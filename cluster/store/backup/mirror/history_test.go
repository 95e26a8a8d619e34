package mirror

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

var discardLogger = slog.New(slog.DiscardHandler)

// fakeSource is a Source with a single stream, "tape", that has one byte at each position.
type fakeSource struct {
	have segment.Spans
	data [200]byte
}

func (p *fakeSource) Streams() (have, retained map[string]segment.Spans) {
	have = map[string]segment.Spans{"tape": p.have}
	return have, have
}

func (p *fakeSource) Export(_ context.Context, _ string, want segment.Span, _ int) ([]byte, uint64, error) {
	return p.data[want.From : want.To+1], want.To, nil
}

func (p *fakeSource) Import(_ context.Context, stream string, span segment.Span, read func() ([]byte, error)) error {
	if stream != "tape" {
		return nil
	}
	b, err := read()
	copy(p.data[span.From:], b)
	return err
}

// Purge treats each byte as the ID of a task in the queue "q".
func (p *fakeSource) Purge(_ context.Context, _ string, read func() ([]byte, error), deleted func(segment.Item) bool) ([]byte, error) {
	b, err := read()
	b = bytes.Clone(b)
	for i, task := range b {
		if task != 0 && deleted(segment.Item{Task: uint64(task), Queue: "q"}) {
			b[i] = 0
		}
	}
	return b, err
}

// stateAfterDeletions returns the archive state after a number of deletions of tasks that no
// fakeSource has.
func stateAfterDeletions(erased uint64) fsm.Archive {
	return fsm.Archive{Erased: erased, Erasures: slices.Repeat([]*fsmpb.Erasure{{Task: 1000}}, int(min(erased, fsm.KeepErasures)))}
}

func restoreFakeSource(t *testing.T, r chain.Repository, state fsm.Archive) (*fakeSource, error) {
	to := new(fakeSource)
	archive := func() fsm.Archive { return state }
	return to, Restore{Repository: r, Origin: "c", Sources: []Source{to}, Archive: archive, Left: func(uint64) {}, Log: discardLogger}.Run(t.Context())
}

func TestStoreTracksHistoryChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		source := new(fakeSource)
		counters := new(chain.Counters)
		erased := uint64(0)
		cfg := chain.Config{Store: chain.Dir(dir), Retention: time.Hour}
		u := NewUploader(cfg, "c", newSpool(t), counters, discardLogger, source)
		pass := func(complete bool) (files []string) {
			t.Helper()
			time.Sleep(time.Second)
			if err := u.Pass(t.Context(), State{time.Now(), erased, complete, stateAfterDeletions(erased).Erasures}); err != nil {
				t.Fatal(err)
			}
			if got, err := Verify(t.Context(), cfg.Repository, "c"); err != nil || len(got.Lost)+len(got.Gaps) > 0 {
				t.Fatalf("%+v, %v", got, err)
			}
			files, _ = filepath.Glob(filepath.Join(dir, "*", "*.history"))
			return files
		}
		restores := func(when string, want int) {
			t.Helper()
			to, err := restoreFakeSource(t, cfg.Repository, stateAfterDeletions(erased))
			if got := bytes.Count(to.data[:], []byte("x")); got != want || (err != nil) != strings.HasPrefix(when, "with ") {
				t.Errorf("%s: %d positions are restored, want %d; %v", when, got, want, err)
			}
		}
		for n := range uint64(40) {
			source.data[n], source.have = 'x', segment.Between(0, n)
			pass(true)
			if n < filesPerMerge && counters.Bytes.Load() != n+1 {
				t.Fatalf("%d bytes are uploaded for %d", counters.Bytes.Load(), n+1)
			}
			u = NewUploader(cfg, "c", newSpool(t), counters, discardLogger, source) // simulates a new leader
		}
		files := pass(true)
		restores("merged", 40)
		if len(files) > filesPerMerge {
			t.Errorf("%d files", len(files))
		}
		for _, path := range files {
			hidden := os.Rename(path, path+"~")
			got, err := Verify(t.Context(), cfg.Repository, "c")
			if err = errors.Join(hidden, err, os.Rename(path+"~", path)); err != nil || got.Listed != (len(got.Lost) == 1) || got.Listed != strings.Contains(path, "tape-") {
				t.Errorf("without %s: %+v, %v", path, got, err)
			}
		}
		if err := os.WriteFile(files[len(files)-1], []byte("y"), 0o600); err != nil {
			t.Fatal(err)
		}
		restores("with a damaged file", 39)

		source.data[3] = 0
		source.data[4] = 0
		erased = fsm.KeepErasures + 1
		restores("with forgotten deletions", 0)
		pass(true)
		restores("after many deletions", 38)
		source.data[5] = 0
		time.Sleep(maxFileAge + cfg.Retention)
		pass(true)
		restores("long after one deletion", 37)

		for _, letter := range []string{"A", "E"} { // a file with an earlier key would fail the restore
			keys, err := keyring.Parse(strings.Repeat(letter, 43) + "=")
			if err != nil {
				t.Fatal(err)
			}
			cfg.Cipher = keys
			u = NewUploader(cfg, "c", newSpool(t), counters, discardLogger, source)
			pass(true)
			restores("after a change of the key", 37)
		}

		source.have = nil
		for _, complete := range []bool{false, false, true} {
			pass(complete)
			restores("within the retention", 37)
			time.Sleep(cfg.Retention)
		}
		if files := pass(true); len(files) != 1 || !strings.Contains(files[0], deletionStream) {
			t.Errorf("left after the retention: %v", files)
		}
	})
}

func TestRangeThatNoMasterOffersIsUploadedLater(t *testing.T) {
	r, source := chain.Repository{Store: chain.Dir(t.TempDir())}, &fakeSource{have: segment.Between(0, 3)}
	u := NewUploader(chain.Config{Repository: r}, "c", newSpool(t), new(chain.Counters), discardLogger, source)
	for i, more := range []segment.Span{{From: 8, To: 9}, {From: 4, To: 7}} {
		source.have = source.have.Plus(more)
		firstErr := u.Pass(t.Context(), State{Now: time.Now(), Complete: true})
		if got, err := Verify(t.Context(), r, "c"); firstErr != nil || err != nil || len(got.Lost) > 0 || len(got.Gaps) != 1-i {
			t.Errorf("with %v: %+v, %v, %v", source.have, got, firstErr, err)
		}
	}
}

// evictingSource is a fakeSource at its size limit. It evicts its first position when the export
// starts.
type evictingSource struct{ fakeSource }

func (p *evictingSource) Export(ctx context.Context, stream string, want segment.Span, limit int) ([]byte, uint64, error) {
	p.have = p.have.Minus(segment.Between(0, 0))
	if !p.have.Has(want.From) {
		return nil, 0, errors.New("the position is gone")
	}
	return p.fakeSource.Export(ctx, stream, want, limit)
}

func TestUploadSkipsEvictedPositions(t *testing.T) {
	r := chain.Repository{Store: chain.Dir(t.TempDir())}
	source := &evictingSource{fakeSource{have: segment.Between(0, 9)}}
	copy(source.data[:], "0123456789")
	u := NewUploader(chain.Config{Repository: r}, "c", newSpool(t), new(chain.Counters), discardLogger, source)
	if err := u.Pass(t.Context(), State{Now: time.Now(), Complete: true}); err != nil {
		t.Fatal(err)
	}
	got, err := restoreFakeSource(t, r, fsm.Archive{})
	if want := "\x00123456789"; err != nil || string(got.data[:10]) != want {
		t.Errorf("restored %q, %v, want %q", got.data[:10], err, want)
	}
}
