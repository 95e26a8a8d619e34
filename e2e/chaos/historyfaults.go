package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
	"github.com/taskraft/taskraft/verify/faultdisk"
)

// historyKinds threaten the archive, stored output and the event log.
var historyKinds = []faultKind{
	{name: "replace all masters", inject: replaceAll, history: true},
	{name: "one disk stays full", inject: keepOneDiskFull, needs: needsDisk, history: true, unwritable: true},
	{name: "all disks stay full", inject: keepAllDisksFull, needs: needsDisk, history: true, unwritable: true},
	{name: "stop all with slow archives", inject: restartAllWithSlowArchives(syscall.SIGTERM), history: true},
	{name: "kill all with slow archives", inject: restartAllWithSlowArchives(syscall.SIGKILL), history: true},
}

// archiveWriteDelay makes an archive lag for longer than a stopping master waits for it, but not so
// long that the archive counts as hung.
const archiveWriteDelay = 20 * time.Second

// restartAllWithSlowArchives restarts all masters while their archives lag and snapshots are due.
// At that point, the most recently archived tasks exist only in the log.
func restartAllWithSlowArchives(signal syscall.Signal) faultFunc {
	return func(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
		for _, m := range inj.bed.cluster.Masters() {
			path := filepath.Join(inj.bed.dir, fmt.Sprintf("archive-%d", m.Process().PID()))
			if err := os.WriteFile(path, []byte(archiveWriteDelay.String()), 0o600); err != nil {
				return "", err
			}
			defer os.Remove(path)
		}
		inj.clients.paddingBytes.Store(largePaddingBytes) // grow the log until every master starts a snapshot
		err := sleep.For(ctx, inj.randomDuration(6, 10))
		inj.clients.paddingBytes.Store(0)
		if err != nil {
			return "", err
		}
		return restartAll(ctx, inj, f, signal)
	}
}

// replaceAll gives each master in turn an empty disk, and waits for a healthy cluster in between,
// as the manual instructs.
func replaceAll(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	if err := inj.forceLogCompaction(ctx); err != nil { // otherwise the new masters could rebuild the history from the log
		return "", err
	}
	for _, m := range inj.bed.cluster.Masters() {
		if err := m.Stop(); err != nil {
			return "", err
		}
		if err := inj.bed.wipe(m); err != nil {
			return "", err
		}
		if err := m.Start(); err != nil {
			return "", err
		}
		var health error
		if err := localcluster.Poll(ctx, 250*time.Millisecond, "the cluster is healthy", func() bool {
			if err := inj.bed.cluster.CLI(ctx, "cluster health"); ctx.Err() == nil {
				health = err
			}
			return health == nil && ctx.Err() == nil
		}); err != nil {
			return "", errors.Join(err, health)
		}
	}
	return "all three rejoined with empty disks, and the cluster is healthy", nil
}

func keepOneDiskFull(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetAnyMaster(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.keepDisksFull(ctx, m)
}

func keepAllDisksFull(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	return inj.keepDisksFull(ctx, inj.bed.cluster.Masters()...)
}

// keepDisksFull keeps disks full for several of the five-second periods in which masters fit their
// history to the free space.
func (inj *injector) keepDisksFull(ctx context.Context, masters ...*localcluster.Master) (effect string, err error) {
	for _, m := range masters {
		inj.bed.disks[m.Name].Set(faultdisk.Faults{Full: true})
	}
	for _, m := range masters {
		err = errors.Join(err, inj.waitForAlarm(ctx, m, "DISK_LOW"))
	}
	err = errors.Join(err, sleep.For(ctx, inj.randomDuration(12, 16)))
	exited := 0
	for _, m := range masters {
		inj.bed.disks[m.Name].Set(faultdisk.Faults{})
		if !m.Running() { // a write to its log failed for lack of space
			exited++
			err = errors.Join(err, waitForDiskErrorExit(ctx, m))
		}
	}
	for _, m := range masters {
		err = errors.Join(err, inj.ensureRejoined(ctx, m))
	}
	return fmt.Sprintf("%d stayed up with DISK_LOW, and %d exited", len(masters)-exited, exited), err
}

// waitForHistoryCopies waits until every master has copied the history and can write it. Otherwise the next fault could
// take the last copy.
func (n *nemesis) waitForHistoryCopies(ctx context.Context) error {
	isHistoryAlarm := func(alarm string) bool {
		return alarm == "HISTORY_COPYING" || alarm == "DISK_LOW" || alarm == "ARCHIVE_FAILED" || alarm == "HISTORY_UNSAVED"
	}
	return localcluster.Poll(ctx, 100*time.Millisecond, "all masters have the history, and room for it", func() bool {
		return !slices.ContainsFunc(n.bed.cluster.Masters(), func(m *localcluster.Master) bool {
			s, err := m.Status(ctx)
			return err != nil || slices.ContainsFunc(s.GetAlarms(), isHistoryAlarm)
		})
	})
}
