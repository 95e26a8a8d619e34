package output

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// 200 tasks write output while the leader is lost three times. Every gap is reported, and is
// eventually filled.
func TestOutputSurvivesLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks, steps, step = 200, 20, 500
		g := newTestCluster(t, 3, nil)
		leader := 0
		all := randomBytes(1, tasks+steps*step)
		outputOf := func(task uint64) []byte { return all[task:][:steps*step] }
		for n := range steps {
			from := max(n*step-100, 0) // workers resend some output
			for task := uint64(1); task <= tasks; task++ {
				must(t, g.write(leader, lossyRule, task, from, outputOf(task)[from:(n+1)*step], n == steps-1))
			}
			if n%6 == 5 {
				g.stop(leader)
				g.start(leader)
				leader = (leader + 1) % 3
			}
			time.Sleep(200 * time.Millisecond)
		}
		if _, a := g.readAndVerify(g.store(leader).NewReader(), 1, outputOf(1)); a.Missing == 0 || a.Size != steps*step {
			t.Fatalf("before the masters have compared their files: %+v", a)
		}
		runBackgroundWork()
		g.stop(2)
		must(t, os.RemoveAll(g.cfgs[2].Dir)) // simulates a new master
		g.start(2)
		runBackgroundWork()
		for i := range 3 {
			g.stop(i)
			g.start(i)
			for task := uint64(1); task <= tasks; task += 7 {
				g.wantComplete(g.store(i).NewReader(), task, outputOf(task))
			}
		}
	})
}

func TestAcknowledgedOutputIsOnAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, data := newTestCluster(t, 3, nil), randomBytes(1, 2<<20)
		g.stop(1)
		g.stop(2)
		if err := g.write(0, durableRule, 1, 0, data, true); !errors.Is(err, ErrBusy) {
			t.Fatalf("without a majority: %v", err)
		}
		g.start(1)
		must(t, g.write(0, durableRule, 1, 0, data, true))
		g.stop(0)
		g.start(2) // this master has no output, and may be the next leader
		r := g.store(2).NewReader()
		if !r.QueryPeers(t.Context(), 1) {
			t.Fatal("no majority has answered")
		}
		g.wantComplete(r, 1, data)
		g.stop(1)
		if g.store(2).NewReader().QueryPeers(t.Context(), 1) {
			t.Error("one of three counts as a majority")
		}
	})
}

// A failed leader has stored the third block of a call, but not the second.
func TestOpenGapIsNotReportedAsLost(t *testing.T) {
	g, data := newTestCluster(t, 1, nil), randomBytes(1, 40)
	must(t, g.write(0, durableRule, 1, 0, data[:10], false))
	must(t, g.write(0, durableRule, 1, 20, data[20:30], false))
	chunk := func(at uint64) []Chunk { return []Chunk{{Task: 1, Fence: 1, Offset: at, Data: data[at : at+10]}} }
	for _, tt := range []struct {
		received      []Chunk
		size, missing uint64
	}{{nil, 10, 0}, {chunk(0), 10, 0}, {chunk(10), 30, 0}, {chunk(30), 40, 10}} {
		v, err := g.store(0).NewReader().View(t.Context(), 1, Position{}, tt.received)
		must(t, err)
		v.StopAtOpenGap(1, tt.received)
		if a := v.Attempts()[0]; a.Size != tt.size || a.Missing != tt.missing {
			t.Errorf("after %v: %+v", tt.received, a)
		}
	}
}

func TestOutputOverLimitKeepsHeadAndTail(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const limit, step = 100_000, 30_000
			var over atomic.Bool
			g := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.IsRunning = func(_, _ uint64) bool { return !over.Load() } })
			data := randomBytes(1, 50*step)
			for at := 0; at < len(data); at += step {
				must(t, g.write(0, Rule{Limit: limit}, 1, at, data[at:at+step], !crashes && at+step == len(data)))
				time.Sleep(10 * time.Second)
			}
			over.Store(crashes)
			runBackgroundWork()
			n, a := g.readAndVerify(g.store(0).NewReader(), 1, data)
			if size := int(g.store(0).Stats().Bytes); n != limit+maxTailBytes || a.Size != uint64(len(data)) || a.Ended == crashes || size < n || size > n+1000 {
				t.Errorf("crashes %v: %d bytes can be read, %d are on disk, %+v", crashes, n, size, a)
			}
		})
	}
}

func TestNoFilesWithoutOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestCluster(t, 1, nil)
		must(t, g.write(0, Rule{}, 1, 0, []byte("not to be kept"), true))
		_, err := g.store(0).Add([]Chunk{{Task: 2, Fence: 2, End: true}}, map[uint64]Rule{2: durableRule})
		must(t, err)
		runBackgroundWork()
		if files, _ := os.ReadDir(g.cfgs[0].Dir); len(files) > 0 {
			t.Errorf("files: %v", files)
		}
	})
}

// This test uses real time, because a goroutine that waits for a mutex stops the virtual clock.
func TestHungDiskDoesNotBlockWriters(t *testing.T) {
	hung := make(chan struct{})
	g := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.BeforeWrite = func() error { <-hung; return nil } })
	defer close(hung)
	data := make([]byte, maxNonDurableBytes+2<<20)
	must(t, g.write(0, lossyRule, 1, 0, data, true))
	if _, a := g.readAndVerify(g.store(0).NewReader(), 1, data); a.Missing == 0 || a.Missing != g.store(0).Stats().Dropped || !a.Ended {
		t.Errorf("%+v, %+v", a, g.store(0).Stats())
	}
}

func TestFullAndFailingDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full, failing atomic.Bool
		g := newTestCluster(t, 3, func(i int, cfg *Config) {
			cfg.Bytes = 1 << 20
			cfg.Limit = func(int64) (int64, error) { return 1<<30 - int64(boolToUint(i == 0 && full.Load()))<<31, nil }
			cfg.BeforeWrite = func() error {
				if i > 0 && failing.Load() {
					return errors.New("input/output error")
				}
				return nil
			}
		})
		data, start := randomBytes(1, 300_000), time.Now().UnixNano()
		for task := range uint64(6) {
			must(t, g.write(0, durableRule, task+1, 0, data, true))
			time.Sleep(time.Second)
		}
		runBackgroundWork()
		g.stop(0)
		g.start(0)
		r := g.store(0).NewReader()
		g.wantComplete(r, 6, data)
		if n, _ := g.readAndVerify(r, 1, data); n > 0 || r.IsCompleteSince(start) || !r.IsCompleteSince(time.Now().UnixNano()) || g.store(0).Stats().Bytes > 1<<20 {
			t.Fatalf("%d bytes of the oldest task, %+v", n, g.store(0).Stats())
		}
		for i, fault := range []*atomic.Bool{&failing, &full} {
			fault.Store(true)
			runBackgroundWork()
			if err := g.write(0, durableRule, 7, 0, data[:10], false); !errors.Is(err, ErrNotStored) {
				t.Fatalf("fault %d: %v", i, err)
			}
			if st := g.store(0).Stats(); full.Load() && (st.Bytes > 0 || st.Err == nil) {
				t.Fatalf("on a full disk: %+v", st)
			}
			fault.Store(false)
			time.Sleep(10 * time.Second)
			must(t, g.write(0, durableRule, 7, 0, data, true))
		}
	})
}

func dataFiles(t *testing.T, dir string) map[string][]byte {
	paths, err := filepath.Glob(filepath.Join(dir, "*"+dataSuffix))
	must(t, err)
	files := map[string][]byte{}
	for _, path := range paths {
		files[path], err = os.ReadFile(path)
		must(t, err)
	}
	return files
}

func TestOutputOfRemovedTasksIsErasedEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var deleted atomic.Bool
		g := newTestCluster(t, 3, func(_ int, cfg *Config) {
			cfg.FindRemoved = func(_ context.Context, tasks []uint64) (map[uint64]bool, error) {
				if deleted.Load() && slices.Contains(tasks, 1) {
					return map[uint64]bool{1: true}, nil
				}
				return nil, nil
			}
		})
		secret := randomBytes(1, maxBlockBytes+100_000)
		other := randomBytes(2, 1000)
		holders := func() (n int) {
			for _, cfg := range g.cfgs {
				for _, b := range dataFiles(t, cfg.Dir) {
					n += int(boolToUint(bytes.Contains(b, secret[:32]) || bytes.Contains(b, secret[len(secret)-32:])))
				}
			}
			return n
		}
		must(t, g.write(0, lossyRule, 1, 0, secret, true))
		must(t, g.write(0, lossyRule, 2, 0, other, true))
		runBackgroundWork()
		g.stop(2) // this master misses the deletion
		deleted.Store(true)
		g.store(0).NotifyRemoved(1, 1)
		g.store(1).NotifyRemoved(1, 1)
		runBackgroundWork()
		if holders() != 1 {
			t.Fatalf("%d disks have the output, want that of the stopped master", holders())
		}
		g.start(2)
		runBackgroundWork()
		if holders() != 0 {
			t.Fatalf("%d disks have the output", holders())
		}
		for i := range 3 {
			g.wantComplete(g.store(i).NewReader(), 2, other)
		}
	})
}

func TestCorruptionIsRepaired(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"a flipped bit": func(b []byte) []byte { b[1000] ^= 1; return b },
		"a torn end":    func(b []byte) []byte { return b[:len(b)-5] },
		"no header":     func(b []byte) []byte { return b[3:] },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reports [2]atomic.Int64
				g := newTestCluster(t, 2, func(i int, cfg *Config) {
					cfg.OnCorruption = func(string, error) { reports[i].Add(1) }
				})
				data := randomBytes(1, maxBlockBytes+100_000)
				must(t, g.write(0, durableRule, 1, 0, data, true))
				g.stop(0)
				for path, b := range dataFiles(t, g.cfgs[0].Dir) {
					must(t, os.WriteFile(path, damage(b), 0o600))
				}
				g.start(0)
				r := g.store(0).NewReader()
				r.QueryPeers(t.Context(), 1)
				g.wantComplete(r, 1, data)
				runBackgroundWork()
				g.stop(1)
				g.wantComplete(g.store(0).NewReader(), 1, data)
				// a file of unexpected size is treated as left by a crash
				want := map[string]int64{"a flipped bit": 1}[name]
				if own, peer := reports[0].Load(), reports[1].Load(); own != want || peer != 0 {
					t.Errorf("%d reports of damage, and %d at the peer; want %d and 0", own, peer, want)
				}
			})
		})
	}
}

func TestCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, data := newTestCluster(t, 3, nil), randomBytes(1, 600_000)
		g.stop(2)
		must(t, g.write(0, durableRule, 1, 0, data, true))
		g.stop(0)
		g.start(2)
		r := g.store(2).NewReader()
		if !r.CatchUp(t.Context()) {
			t.Error("not caught up with a majority")
		}
		g.stop(1)
		g.wantComplete(r, 1, data)
		if r.CatchUp(t.Context()) {
			t.Error("caught up without a majority")
		}
	})
}
