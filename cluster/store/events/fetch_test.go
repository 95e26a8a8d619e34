package events

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/erasure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestOlderEventsAreFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole, cfg := openRing(t, smallConfig(t)), smallConfig(t)
		appendEntries(whole, 1, 3000)
		mustFlush(t, whole)
		cfg.Owner = "c/n2"
		cfg.Peers = func() ([]Peer, error) { return []Peer{whole}, nil }
		r := openRing(t, cfg)
		r.SkipTo(2501)
		appendEntries(r, 2502, 3000)
		time.Sleep(time.Second)
		r.Close()
		if !r.Backfill().Done {
			t.Errorf("the copy is %+v", r.Backfill())
		}
		cfg.Peers = nil
		if !bytes.Equal(readRecords(t, openRing(t, cfg), 3000), readRecords(t, whole, 3000)) {
			t.Error("the copy has other bytes")
		}
	})
}

func TestTextsOfDeletedTasksAreErased(t *testing.T) {
	for _, diskBytes := range []int64{0, 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			cfg := smallConfig(t)
			cfg.DiskBytes, cfg.Erased = diskBytes, new(erasure.Set)
			r := openRing(t, cfg)
			var enc Encoder
			for index, list := range [][]Event{
				{{Task: 1, Error: "shared"}, {Task: 2, Error: "shared"}},
				{{Task: 1, Error: "secret", Reason: "secret", Detail: "secret"}, {Task: 3, Queue: "gone", Error: "secret"}, {Task: 4, Queue: "gone", Error: "later"}},
			} {
				enc.Begin(uint64(index+1), 1, 1)
				for _, e := range list {
					e.Type = Dead
					*enc.Next() = e
					enc.Add()
				}
				record, n := enc.Record()
				r.Append(uint64(index+1), record, n)
			}
			check := func(when string) {
				s, got := r.StreamAll(Filter{}), ""
				defer s.Close()
				for s.Cursor().Index <= 2 && s.More(t.Context()) == nil {
					for e, _ := s.Event(); e != nil; e, _ = s.Event() {
						got += e.Cursor().String() + e.Error + e.Reason + e.Detail + " "
					}
				}
				if want := "1.1 1.2shared 2.1 2.2 2.3later "; got != want {
					t.Errorf("%s: got %q, want %q", when, got, want)
				}
			}
			cfg.Erased.Update(&fsm.Archive{Erased: 2, Erasures: []*fsmpb.Erasure{{Task: 1}, {Queue: "gone", LastTask: 3}}})
			check("at once")
			time.Sleep(time.Minute)
			cfg.Erased.Reset(new(fsm.Archive))
			check("after the deletions are forgotten")
			appendEntries(r, 3, 100)
			mustFlush(t, r)
			mustReadAndVerify(t, r, Cursor{Index: 3}, 100)
			paths, _ := filepath.Glob(filepath.Join(cfg.Dir, "*"))
			for _, path := range paths {
				if b, _ := os.ReadFile(path); bytes.Contains(b, []byte("secret")) {
					t.Errorf("%s has the text", path)
				}
			}
		})
	}
}
