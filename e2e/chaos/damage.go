package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/verify/checker"
)

func flipBit(ctx context.Context, n *hand, f *checker.Fault) (string, error) {
	m, err := n.follower(ctx, f)
	if err != nil {
		return "", err
	}
	return n.damage(ctx, m, newestSegment, func(b []byte) []byte {
		b[written(b)/3] ^= 1 << n.rng.IntN(8)
		return b
	})
}

func truncateLog(ctx context.Context, n *hand, f *checker.Fault) (string, error) {
	m, err := n.follower(ctx, f)
	if err != nil {
		return "", err
	}
	return n.damage(ctx, m, newestSegment, func(b []byte) []byte { return b[:written(b)/3] })
}

// flipSnapshotBit damages the table that a killed follower would begin with. It may
// begin with an older one, if its log reaches back to that.
func flipSnapshotBit(ctx context.Context, n *hand, f *checker.Fault) (string, error) {
	m, err := n.follower(ctx, f)
	if err != nil {
		return "", err
	}
	if err := n.snapshotOf(ctx, m); err != nil {
		return "", err
	}
	return n.damage(ctx, m, newestState, func(b []byte) []byte {
		b[n.rng.IntN(len(b))] ^= 1 << n.rng.IntN(8)
		return b
	})
}

// snapshotOf waits until a master has a snapshot, which takes some log.
func (h *hand) snapshotOf(ctx context.Context, m *localcluster.Master) error {
	h.crowd.ballast.Store(ballast)
	defer h.crowd.ballast.Store(0)
	return localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has a snapshot", func() bool {
		s, err := m.Status(ctx)
		return err == nil && s.GetSnapshotIndex() > 0
	})
}

// damage does something to a file of a follower, which it kills first. The master must notice,
// and heal without an operator.
func (h *hand) damage(ctx context.Context, m *localcluster.Master, find func(data string) (string, error), do func([]byte) []byte) (string, error) {
	if err := m.Kill(); err != nil {
		return "", err
	}
	if d := h.stage.disks[m.Name]; d != nil { // so that it takes nothing back later, from under the damage
		if _, err := d.PowerCut(false); err != nil {
			return "", err
		}
	}
	path, err := find(h.stage.data(m))
	if err != nil {
		return "", err
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(path, do(whole), 0o600); err != nil {
		return "", err
	}
	said, err := h.log(m)
	if err = errors.Join(err, m.Start()); err != nil {
		return "", err
	}
	return h.heals(ctx, m, len(said))
}

// rotTasks flips bits in the tasks that two running masters have on disk.
func rotTasks(ctx context.Context, h *hand, f *checker.Fault) (effect string, err error) {
	victims := slices.Clone(h.stage.cluster.Masters())
	h.rng.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	f.Target, victims = "not "+victims[2].Name, victims[:2]
	h.crowd.ballast.Store(ballast)
	said := make([]int, len(victims))
	for i, m := range victims {
		text, failed := h.log(m)
		said[i] = len(text)
		err = errors.Join(err, failed, localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has tasks on disk", func() bool {
			return h.flipSpilled(m) > 0
		}))
	}
	h.crowd.ballast.Store(0)
	for i, m := range victims {
		how, failed := h.heals(ctx, m, said[i])
		effect, err = effect+m.Name+": "+how+"; ", errors.Join(err, failed)
	}
	return strings.TrimSuffix(effect, "; "), err
}

// flipSpilled flips a bit in every 256 KiB of a master's files of tasks, and returns how many it has flipped.
func (h *hand) flipSpilled(m *localcluster.Master) (flipped int) {
	const every = 256 << 10
	paths, _ := filepath.Glob(filepath.Join(h.stage.dir, m.Name, "spool-*.tmp"))
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil { // it has just been freed
			continue
		}
		b := make([]byte, 1)
		for at := int64(h.rng.IntN(every)); err == nil; at += every {
			if _, err = f.ReadAt(b, at); err == nil {
				b[0] ^= 1 << h.rng.IntN(8)
				_, err = f.WriteAt(b, at)
				flipped++
			}
		}
		_ = f.Close()
	}
	return flipped
}

// healing is what a master logs when it has dealt with damage. The last is for damage in a file that only the
// process needed, which a restart leaves behind.
var healing = regexp.MustCompile(`damaged data (set aside|repaired)|tasks cannot be read back`)

// heals waits until a master has logged that after byte from, votes, and has scrubbed all of its data since. Like a
// service manager, it restarts masters that exit with the status for damaged data. It does nothing else.
func (h *hand) heals(ctx context.Context, m *localcluster.Master, from int) (how string, err error) {
	cl, err := client.New(client.Config{Masters: h.stage.cluster.Addrs()})
	if err != nil {
		return "", err
	}
	defer cl.Close()
	var failed error
	var process *localcluster.Process
	var scrubs uint64
	err = localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has healed", func() bool {
		for _, o := range h.stage.cluster.Masters() {
			if !o.Running() {
				failed = errors.Join(failed, ended(ctx, o), o.Start())
			}
		}
		text, _ := h.log(m)
		how = string(healing.Find(text[min(from, len(text)):]))
		s, err := m.Status(ctx)
		if how == "" || err != nil || s.GetClusterId() == "" {
			return failed != nil
		}
		if process != m.Process() {
			process, scrubs = m.Process(), s.GetCounters()["scrubs"]+2 // one may be under way
		}
		if s.GetCounters()["scrubs"] < scrubs || slices.Contains(s.GetAlarms(), "DATA_DAMAGED") {
			return failed != nil
		}
		asking, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		members, _ := cl.Members(asking)
		return slices.ContainsFunc(members, func(x *taskraftv1.Member) bool { return x.GetName() == m.Name && x.GetVoter() && x.GetReachable() })
	})
	return how, errors.Join(failed, err, h.stage.cluster.AwaitCatchUp(ctx, m))
}

// log returns what a master has logged.
func (h *hand) log(m *localcluster.Master) ([]byte, error) {
	return os.ReadFile(filepath.Join(h.stage.dir, m.Name+".log"))
}

// written returns where the zeros begin that a segment is allocated with.
func written(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// newestSegment returns the path of a log's last file.
func newestSegment(data string) (string, error) {
	return newest(filepath.Join(data, "wal", "*.wal"), strings.Compare)
}

// newestState returns the path of the newest snapshot's table. Snapshots are named
// TERM-INDEX-TIME.
func newestState(data string) (string, error) {
	return newest(filepath.Join(data, "snapshots", "*-*-*", "state.bin"), func(a, b string) int {
		return cmp.Compare(taken(a), taken(b))
	})
}

func taken(path string) (at int64) {
	fmt.Sscanf(filepath.Base(filepath.Dir(path)), "%d-%d-%d", new(int), new(int), &at)
	return at
}

// newest returns the greatest of the paths that fit the pattern.
func newest(pattern string, compare func(a, b string) int) (string, error) {
	paths, err := filepath.Glob(pattern)
	if err == nil && len(paths) == 0 {
		err = errors.New("there is none")
	}
	if err != nil {
		return "", fmt.Errorf("find %s: %w", pattern, err)
	}
	return slices.MaxFunc(paths, compare), nil
}
