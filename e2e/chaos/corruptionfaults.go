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

func flipBit(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.corruptFile(ctx, m, newestSegment, func(b []byte) []byte {
		b[writtenLength(b)/3] ^= 1 << inj.rng.IntN(8)
		return b
	})
}

func truncateLog(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.corruptFile(ctx, m, newestSegment, func(b []byte) []byte { return b[:writtenLength(b)/3] })
}

// flipSnapshotBit kills a follower and corrupts the snapshot from which it would restart. It may
// then restart from an older snapshot, if its log reaches back that far.
func flipSnapshotBit(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	if err := inj.waitForSnapshot(ctx, m); err != nil {
		return "", err
	}
	return inj.corruptFile(ctx, m, newestSnapshotFile, func(b []byte) []byte {
		b[inj.rng.IntN(len(b))] ^= 1 << inj.rng.IntN(8)
		return b
	})
}

// waitForSnapshot pads the submits to make the log grow, until a master has taken a snapshot.
func (inj *injector) waitForSnapshot(ctx context.Context, m *localcluster.Master) error {
	inj.clients.paddingBytes.Store(largePaddingBytes)
	defer inj.clients.paddingBytes.Store(0)
	return localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has a snapshot", func() bool {
		s, err := m.Status(ctx)
		return err == nil && s.GetSnapshotIndex() > 0
	})
}

// corruptFile kills a follower, uses corrupt to rewrite the file that find selects, and restarts
// the follower. The follower must detect the corruption and heal without an operator.
func (inj *injector) corruptFile(ctx context.Context, m *localcluster.Master, find func(data string) (string, error), corrupt func([]byte) []byte) (string, error) {
	if err := m.Kill(); err != nil {
		return "", err
	}
	if d := inj.bed.disks[m.Name]; d != nil { // drop unsynced writes first, so that a later power cut cannot roll back the corrupted file
		if _, err := d.PowerCut(false); err != nil {
			return "", err
		}
	}
	path, err := find(inj.bed.dataDir(m))
	if err != nil {
		return "", err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(path, corrupt(content), 0o600); err != nil {
		return "", err
	}
	logged, err := inj.readLog(m)
	if err = errors.Join(err, m.Start()); err != nil {
		return "", err
	}
	return inj.waitUntilHealed(ctx, m, len(logged))
}

// corruptSpilledTasks flips bits in the tasks that two running masters have spilled to disk.
func corruptSpilledTasks(ctx context.Context, inj *injector, f *checker.Fault) (effect string, err error) {
	victims := slices.Clone(inj.bed.cluster.Masters())
	inj.rng.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	f.Target, victims = "not "+victims[2].Name, victims[:2]
	inj.clients.paddingBytes.Store(largePaddingBytes)
	logOffsets := make([]int, len(victims))
	for i, m := range victims {
		text, failed := inj.readLog(m)
		logOffsets[i] = len(text)
		err = errors.Join(err, failed, localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has tasks on disk", func() bool {
			return inj.flipSpilledBits(m) > 0
		}))
	}
	inj.clients.paddingBytes.Store(0)
	for i, m := range victims {
		how, failed := inj.waitUntilHealed(ctx, m, logOffsets[i])
		effect, err = effect+m.Name+": "+how+"; ", errors.Join(err, failed)
	}
	return strings.TrimSuffix(effect, "; "), err
}

// flipSpilledBits flips a bit in every 256 KiB of a master's spill files, and returns the number of
// flipped bits.
func (inj *injector) flipSpilledBits(m *localcluster.Master) (flipped int) {
	const stride = 256 << 10
	paths, _ := filepath.Glob(filepath.Join(inj.bed.dir, m.Name, "spool-*.tmp"))
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil { // the master has just deleted the file
			continue
		}
		b := make([]byte, 1)
		for at := int64(inj.rng.IntN(stride)); err == nil; at += stride {
			if _, err = f.ReadAt(b, at); err == nil {
				b[0] ^= 1 << inj.rng.IntN(8)
				_, err = f.WriteAt(b, at)
				flipped++
			}
		}
		_ = f.Close()
	}
	return flipped
}

// healedLogLine matches the messages that a master logs when it has dealt with corruption. The last
// alternative is for a file that only the running process needed, and that a restart discards.
var healedLogLine = regexp.MustCompile(`damaged data (set aside|repaired)|tasks cannot be read back`)

// waitUntilHealed waits until a master has logged a healedLogLine after logOffset, is a voter, and
// has scrubbed all of its data since. Like a service manager, it restarts masters that exit with
// the status for damaged data. It does not intervene otherwise.
func (inj *injector) waitUntilHealed(ctx context.Context, m *localcluster.Master, logOffset int) (how string, err error) {
	cl, err := client.New(client.Config{Masters: inj.bed.cluster.Addrs()})
	if err != nil {
		return "", err
	}
	defer cl.Close()
	var restartErr error
	var process *localcluster.Process
	var wantScrubs uint64
	err = localcluster.Poll(ctx, 100*time.Millisecond, m.Name+" has healed", func() bool {
		for _, o := range inj.bed.cluster.Masters() {
			if !o.Running() {
				restartErr = errors.Join(restartErr, waitForDiskErrorExit(ctx, o), o.Start())
			}
		}
		text, _ := inj.readLog(m)
		how = string(healedLogLine.Find(text[min(logOffset, len(text)):]))
		s, err := m.Status(ctx)
		if how == "" || err != nil || s.GetClusterId() == "" {
			return restartErr != nil
		}
		if process != m.Process() {
			process, wantScrubs = m.Process(), s.GetCounters()["scrubs"]+2 // a scrub in progress does not count
		}
		if s.GetCounters()["scrubs"] < wantScrubs || slices.Contains(s.GetAlarms(), "DATA_DAMAGED") {
			return restartErr != nil
		}
		callCtx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		members, _ := cl.Members(callCtx)
		return slices.ContainsFunc(members, func(x *taskraftv1.Member) bool { return x.GetName() == m.Name && x.GetVoter() && x.GetReachable() })
	})
	return how, errors.Join(restartErr, err, inj.bed.cluster.AwaitCatchUp(ctx, m))
}

// readLog returns a master's log output.
func (inj *injector) readLog(m *localcluster.Master) ([]byte, error) {
	return os.ReadFile(filepath.Join(inj.bed.dir, m.Name+".log"))
}

// writtenLength returns the length of a log segment without its preallocated zeros.
func writtenLength(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// newestSegment returns the path of the last segment of the write-ahead log.
func newestSegment(data string) (string, error) {
	return newestMatch(filepath.Join(data, "wal", "*.wal"), strings.Compare)
}

// newestSnapshotFile returns the path of the state file of the newest snapshot. Snapshots are named
// TERM-INDEX-TIME.
func newestSnapshotFile(data string) (string, error) {
	return newestMatch(filepath.Join(data, "snapshots", "*-*-*", "state.bin"), func(a, b string) int {
		return cmp.Compare(snapshotTime(a), snapshotTime(b))
	})
}

func snapshotTime(path string) (at int64) {
	fmt.Sscanf(filepath.Base(filepath.Dir(path)), "%d-%d-%d", new(int), new(int), &at)
	return at
}

// newestMatch returns the path that matches pattern and is greatest according to compare.
func newestMatch(pattern string, compare func(a, b string) int) (string, error) {
	paths, err := filepath.Glob(pattern)
	if err == nil && len(paths) == 0 {
		err = errors.New("there is none")
	}
	if err != nil {
		return "", fmt.Errorf("find %s: %w", pattern, err)
	}
	return slices.MaxFunc(paths, compare), nil
}
