package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// memberKinds are operator actions, long outages of a member, and clock jumps.
var memberKinds = []faultKind{
	{name: "rolling restart", inject: rollingRestart},
	{name: "replace a member", inject: replaceMember},
	{name: "away until a snapshot", inject: keepDownUntilSnapshot, long: true},
	{name: "clock of leader jumps", inject: skewLeaderClock},
	{name: "clock of follower jumps", inject: skewFollowerClock},
	{name: "all clocks jump", inject: skewAllClocks},
}

// rollingRestart stops and starts every master, the leader among them.
func rollingRestart(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	startTime := time.Now()
	for _, m := range inj.bed.cluster.Masters() {
		if err := m.Stop(); err != nil {
			return "", err
		}
		if err := inj.startAndRejoin(ctx, m); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("all three restarted within %d ms", time.Since(startTime).Milliseconds()), nil
}

// replaceMember wipes a master's disk, and has it rejoin the cluster as a new member.
func replaceMember(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetAnyMaster(ctx, f)
	if err != nil {
		return "", err
	}
	if err := m.Kill(); err != nil {
		return "", err
	}
	if err := inj.bed.wipe(m); err != nil {
		return "", err
	}
	startTime := time.Now()
	if err := m.Start(); err != nil {
		return "", err
	}
	cl, err := client.New(client.Config{Masters: inj.bed.cluster.Addrs()})
	if err != nil {
		return "", err
	}
	defer cl.Close()
	err = localcluster.Poll(ctx, 50*time.Millisecond, m.Name+" is a voter again", func() bool {
		members, err := cl.Members(ctx)
		if err != nil {
			return false
		}
		for _, x := range members {
			if x.GetName() == m.Name {
				s, err := m.Status(ctx)
				return err == nil && x.GetVoter() && s.GetAppliedIndex() > 0
			}
		}
		return false
	})
	err = errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
	return fmt.Sprintf("its disk was lost, and it votes again after %d ms", time.Since(startTime).Milliseconds()), err
}

// snapshotRestoredLine matches the message that a master logs when it has restored a snapshot.
var snapshotRestoredLine = regexp.MustCompile(`state restored from a snapshot.* index=(\d+)`)

// keepDownUntilSnapshot keeps a follower down until the other masters have compacted the entries
// that it needs. It then kills the follower twice around the time of the snapshot transfer, and
// finally lets the transfer complete.
func keepDownUntilSnapshot(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	before, err := m.AwaitStatus(ctx)
	if err != nil {
		return "", err
	}
	if err := m.Kill(); err != nil {
		return "", err
	}
	if err := inj.forceLogCompaction(ctx); err != nil {
		return "", err
	}
	for range 2 {
		if err := m.Start(); err != nil {
			return "", err
		}
		if err := sleep.For(ctx, inj.randomDuration(0.05, 0.6)); err != nil {
			return "", err
		}
		if err := m.Kill(); err != nil {
			return "", err
		}
	}
	if err := inj.startAndRejoin(ctx, m); err != nil {
		return "", err
	}
	text, err := inj.readLog(m)
	if err != nil {
		return "", err
	}
	for _, line := range snapshotRestoredLine.FindAllSubmatch(text, -1) {
		if index, err := strconv.ParseUint(string(line[1]), 10, 64); err == nil && index > before.GetAppliedIndex() {
			return fmt.Sprintf("at entry %d it was sent the snapshot of entry %d, killed twice meanwhile", before.GetAppliedIndex(), index), nil
		}
	}
	return "", nil
}

// forceLogCompaction grows the log until the leader's newest snapshot is ahead of the current last
// index by more than the retained tail of the log.
func (inj *injector) forceLogCompaction(ctx context.Context) error {
	inj.clients.paddingBytes.Store(largePaddingBytes)
	defer inj.clients.paddingBytes.Store(0)
	startTime := time.Now()
	var startIndex, targetIndex uint64
	return localcluster.Poll(ctx, 100*time.Millisecond, "the others have dropped what it needs", func() bool {
		leader, err := inj.bed.cluster.Leader(ctx)
		if err != nil {
			return false
		}
		s, err := leader.Status(ctx)
		if err != nil {
			return false
		}
		startIndex = cmp.Or(startIndex, s.GetLastIndex())
		_, changes := inj.clients.countCalls("", startTime, time.Now())
		if targetIndex == 0 && changes*largePaddingBytes > 3*tailBytes && s.GetLastIndex() > startIndex+2*tailEntries {
			targetIndex = s.GetLastIndex()
		}
		return targetIndex > 0 && s.GetSnapshotIndex() >= targetIndex
	})
}

// clockOffsets are the magnitudes of the clock jumps. The sign is random.
var clockOffsets = []time.Duration{time.Minute, 288 * time.Second, 365 * 24 * time.Hour, 50 * 365 * 24 * time.Hour}

func skewLeaderClock(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, _, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.skewClock(ctx, m)
}

func skewFollowerClock(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.skewClock(ctx, m)
}

// skewClock offsets a master's clock until the master raises CLOCK_SKEW. Half of the time it also
// forces an election while the clock is wrong. The skew must not make a lease expire early, or a
// delayed task start early.
func (inj *injector) skewClock(ctx context.Context, m *localcluster.Master) (string, error) {
	offset := clockOffsets[inj.rng.IntN(len(clockOffsets))]
	if inj.rng.IntN(2) == 0 {
		offset = -offset
	}
	path := filepath.Join(inj.bed.dir, fmt.Sprintf("clock-%d", m.Process().PID()))
	if err := os.WriteFile(path, []byte(offset.String()), 0o600); err != nil {
		return "", err
	}
	err := inj.waitForAlarm(ctx, m, "CLOCK_SKEW")
	effect := fmt.Sprintf("wrong by %v: it says CLOCK_SKEW", offset)
	if err == nil && inj.rng.IntN(2) == 0 {
		var leader *localcluster.Master
		leader, err = inj.bed.cluster.Leader(ctx)
		if err == nil {
			err = errors.Join(leader.Kill(), inj.startAndRejoin(ctx, leader))
			effect += "; an election meanwhile"
		}
	}
	err = errors.Join(err, sleep.For(ctx, inj.randomDuration(0, 2)), os.Remove(path))
	return effect, errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
}

// skewAllClocks sets every clock forward, and sets it back once the cluster's time has followed.
// The cluster's time must follow both changes.
func skewAllClocks(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	const jump = 5 * time.Second // following a backward jump takes twice as long as the jump
	startTime := time.Now()
	for _, offset := range []time.Duration{jump, 0} {
		for _, m := range inj.bed.cluster.Masters() {
			path := filepath.Join(inj.bed.dir, fmt.Sprintf("clock-%d", m.Process().PID()))
			if err := os.WriteFile(path, []byte(offset.String()), 0o600); err != nil {
				return "", err
			}
		}
		if err := sleep.For(ctx, 3*time.Second); err != nil { // give the leader time to read the other masters' clocks
			return "", err
		}
		err := localcluster.Poll(ctx, 50*time.Millisecond, "the cluster's time has followed", func() bool {
			m, err := inj.bed.cluster.Leader(ctx)
			if err != nil {
				return false
			}
			s, err := m.Status(ctx)
			return err == nil && s.GetServing() && !slices.Contains(s.GetAlarms(), "CLUSTER_TIME")
		})
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("the cluster's time went %v forward and back with them within %d ms", jump, time.Since(startTime).Milliseconds()), nil
}
