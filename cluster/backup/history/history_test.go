package history

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/backup/chain"
	"github.com/taskraft/taskraft/cluster/segment"
	"github.com/taskraft/taskraft/fsm"
)

// tape is a stream with a byte at each position.
type tape struct {
	have segment.Spans
	data [200]byte
}

func (p *tape) Streams() (have, kept map[string]segment.Spans) {
	have = map[string]segment.Spans{"tape": p.have}
	return have, have
}

func (p *tape) Export(_ context.Context, _ string, want segment.Span, _ int) ([]byte, uint64, error) {
	return p.data[want.From : want.To+1], want.To, nil
}

func (p *tape) Import(_ context.Context, _ string, span segment.Span, read func() ([]byte, error)) error {
	b, err := read()
	copy(p.data[span.From:], b)
	return err
}

func TestStoreFollowsTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, source, counters, erased := t.TempDir(), new(tape), new(chain.Counters), uint64(0)
		cfg := chain.Config{Repository: chain.Repository{Store: chain.Dir(dir)}, Retention: time.Hour}
		u := NewUploader(cfg, "c", counters, source)
		pass := func(complete bool) (files []string) {
			t.Helper()
			time.Sleep(time.Second)
			if err := u.Pass(t.Context(), State{time.Now(), erased, complete}); err != nil {
				t.Fatal(err)
			}
			files, _ = filepath.Glob(filepath.Join(dir, "*", "*.history"))
			return files
		}
		restores := func(when string, want int) {
			t.Helper()
			to := new(tape)
			err := Restore{cfg.Repository, "c", []Source{to}, func() uint64 { return erased }, func(uint64) {}, slog.New(slog.DiscardHandler)}.Run(t.Context())
			if got := bytes.Count(to.data[:], []byte("x")); got != want || (err != nil) != strings.HasPrefix(when, "with ") {
				t.Errorf("%s: %d positions are restored, want %d; %v", when, got, want, err)
			}
		}
		for n := range uint64(40) {
			source.data[n], source.have = 'x', segment.Between(0, n)
			if pass(true); n < mergeCount && counters.Bytes.Load() != n+1 {
				t.Fatalf("%d bytes are uploaded for %d", counters.Bytes.Load(), n+1)
			}
			u = NewUploader(cfg, "c", counters, source) // another leader
		}
		files := pass(true)
		if restores("merged", 40); len(files) > mergeCount {
			t.Errorf("%d files", len(files))
		}
		if list, _ := cfg.List(t.Context(), Dir("c")); len(Gaps(list)) != 0 || len(Gaps(append(list[:1], list[2:]...))) != 1 {
			t.Error("a missing file is not told from a complete stream")
		}
		if err := os.WriteFile(files[len(files)-1], []byte("y"), 0o600); err != nil {
			t.Fatal(err)
		}
		restores("with a damaged file", 39)

		source.data[3], source.data[4], erased = 0, 0, fsm.KeepErasures+1
		restores("with forgotten deletions", 0)
		pass(true)
		restores("after many deletions", 38)
		source.data[5] = 0
		time.Sleep(maxAge)
		pass(true)
		restores("long after one deletion", 37)

		source.have = nil
		for _, complete := range []bool{false, false, true} {
			pass(complete)
			restores("within the retention", 37)
			time.Sleep(cfg.Retention)
		}
		if files := pass(true); len(files) > 0 {
			t.Errorf("left after the retention: %v", files)
		}
	})
}
