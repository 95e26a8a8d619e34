package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
	"github.com/taskraft/taskraft/verify/faultdisk"
)

// diskKinds are faults of the disks of running masters.
var diskKinds = []faultKind{
	{name: "power cut of one", inject: powerCutOne, needs: needsDisk},
	{name: "power cut of two", inject: powerCutTwo, needs: needsDisk},
	{name: "power cut of all", inject: powerCutAll, needs: needsDisk},
	{name: "full disk of leader", inject: fillLeaderDisk, needs: needsDisk, unwritable: true},
	{name: "full disk of follower", inject: fillFollowerDisk, needs: needsDisk, unwritable: true},
	{name: "full disks of all", inject: fillAllDisks, needs: needsDisk, unwritable: true},
	{name: "no space for a write", inject: noSpace, needs: needsDisk, unwritable: true},
	{name: "write error", inject: writeError, needs: needsDisk, unwritable: true},
	{name: "sync error", inject: syncError, needs: needsDisk, unwritable: true},
	{name: "disk of leader hangs", inject: hangLeaderDisk, needs: needsDisk, unwritable: true},
	{name: "disk of follower hangs", inject: hangFollowerDisk, needs: needsDisk, unwritable: true},
	{name: "slow disks", inject: slowDisks, needs: needsDisk},
	{name: "disk hangs for ever", inject: hangDiskUntilExit, needs: needsDisk, long: true, unwritable: true},
}

func powerCutOne(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetAnyMaster(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.powerCut(ctx, m)
}

func powerCutTwo(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	all := inj.bed.cluster.Masters()
	spared := inj.rng.IntN(len(all))
	f.Target = "not " + all[spared].Name
	var two []*localcluster.Master
	for i, m := range all {
		if i != spared {
			two = append(two, m)
		}
	}
	return inj.powerCut(ctx, two...)
}

func powerCutAll(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	return inj.powerCut(ctx, inj.bed.cluster.Masters()...)
}

// powerCut kills masters simultaneously, and makes their disks lose all unsynced writes or, half of
// the time, some of them. Everything that was acknowledged must survive the restart (S18). The
// checker verifies that in the log, and the final drain verifies it through the API.
func (inj *injector) powerCut(ctx context.Context, masters ...*localcluster.Master) (string, error) {
	for _, m := range masters {
		if err := m.Process().Signal(syscall.SIGKILL); err != nil {
			return "", err
		}
	}
	torn, lost := inj.rng.IntN(2) == 0, 0
	for _, m := range masters {
		<-m.Process().Done()
		n, err := inj.bed.disks[m.Name].PowerCut(torn)
		if err != nil {
			return "", fmt.Errorf("power cut: %w", err)
		}
		lost += n
	}
	startTime := time.Now()
	if err := inj.bed.cluster.Start(); err != nil {
		return "", err
	}
	for _, m := range masters {
		if err := inj.bed.cluster.AwaitCatchUp(ctx, m); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("killed, and %d changes on disk lost; back after %d ms", lost, time.Since(startTime).Milliseconds()), nil
}

// fillLeaderDisk fills the leader's disk. The leader must reject new work and transfer leadership
// to a master with free space.
func fillLeaderDisk(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(faultdisk.Faults{Full: true})
	effect, err := inj.waitUntilDeposed(ctx, m, term)
	d.Set(faultdisk.Faults{})
	return effect, errors.Join(err, inj.ensureRejoined(ctx, m))
}

func fillFollowerDisk(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(faultdisk.Faults{Full: true})
	err = inj.waitForAlarm(ctx, m, "DISK_LOW")
	d.Set(faultdisk.Faults{})
	return "it says DISK_LOW", errors.Join(err, inj.ensureRejoined(ctx, m))
}

// fillAllDisks fills the disks of all masters. Running tasks may finish, but no new work is
// accepted until space is freed.
func fillAllDisks(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	for _, d := range inj.bed.disks {
		d.Set(faultdisk.Faults{Full: true})
	}
	var errs []error
	for _, m := range inj.bed.cluster.Masters() {
		errs = append(errs, inj.waitForAlarm(ctx, m, "DISK_LOW"))
	}
	for _, d := range inj.bed.disks {
		d.Set(faultdisk.Faults{})
	}
	freed := time.Now()
	for _, m := range inj.bed.cluster.Masters() {
		errs = append(errs, inj.ensureRejoined(ctx, m))
	}
	errs = append(errs, localcluster.Poll(ctx, 100*time.Millisecond, "something is acknowledged again", func() bool {
		_, changes := inj.clients.countCalls("", freed, time.Now())
		return changes > 0
	}))
	return fmt.Sprintf("all say DISK_LOW; acknowledged again %d ms after there was room", time.Since(freed).Milliseconds()), errors.Join(errs...)
}

// waitForAlarm waits until a master raises an alarm. It also returns if the master has exited,
// which a full disk can cause.
func (n *nemesis) waitForAlarm(ctx context.Context, m *localcluster.Master, alarm string) error {
	return localcluster.Poll(ctx, 20*time.Millisecond, m.Name+" raises "+alarm, func() bool {
		s, err := m.Status(ctx)
		return !m.Running() || (err == nil && slices.Contains(s.GetAlarms(), alarm))
	})
}

// ensureRejoined starts any master that has exited, and waits until m has caught up.
func (n *nemesis) ensureRejoined(ctx context.Context, m *localcluster.Master) error {
	if err := n.bed.cluster.Start(); err != nil {
		return err
	}
	return n.bed.cluster.AwaitCatchUp(ctx, m)
}

func noSpace(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.failDisk(ctx, f, faultdisk.Faults{WriteErr: syscall.ENOSPC, Full: true})
}

func writeError(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.failDisk(ctx, f, faultdisk.Faults{WriteErr: syscall.EIO})
}

// syncError makes fsync fail. A master must never retry a failed fsync (fsyncgate).
func syncError(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.failDisk(ctx, f, faultdisk.Faults{SyncErr: syscall.EIO})
}

// failDisk injects a disk error into a random master, which must exit with the status for disk
// errors. The disk then recovers and loses unsynced writes, and the master must rejoin.
func (inj *injector) failDisk(ctx context.Context, f *checker.Fault, fault faultdisk.Faults) (string, error) {
	m, err := inj.targetAnyMaster(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(fault)
	err = waitForDiskErrorExit(ctx, m)
	d.Set(faultdisk.Faults{})
	if err != nil {
		return "", err
	}
	lost, err := d.PowerCut(true)
	if err != nil {
		return "", fmt.Errorf("power cut: %w", err)
	}
	return fmt.Sprintf("exit status 10, and %d changes on disk lost", lost), inj.startAndRejoin(ctx, m)
}

// waitForDiskErrorExit waits for a master to exit, and fails unless its status is the one for disk
// errors.
func waitForDiskErrorExit(ctx context.Context, m *localcluster.Master) error {
	select {
	case <-m.Process().Done():
	case <-ctx.Done():
		return fmt.Errorf("%s did not end: %w", m.Name, context.Cause(ctx))
	}
	if exit := m.Process().Exit(); exit != "exit status 10" {
		return fmt.Errorf("%s ended with %s, want exit status 10", m.Name, exit)
	}
	return nil
}

// hangLeaderDisk makes the leader's disk hang. The leader must isolate itself after 2 s, and rejoin
// when its write returns.
func hangLeaderDisk(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(faultdisk.Faults{Hang: true})
	effect, err := inj.waitUntilDeposed(ctx, m, term)
	err = errors.Join(err, sleep.For(ctx, inj.randomDuration(0, 2)))
	d.Set(faultdisk.Faults{})
	return effect, errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
}

func hangFollowerDisk(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(faultdisk.Faults{Hang: true})
	err = sleep.For(ctx, inj.randomDuration(1, 4))
	hits := d.Hits()
	d.Set(faultdisk.Faults{})
	if err = errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m)); err != nil || hits == 0 {
		return "", err
	}
	return fmt.Sprintf("%d operations hung", hits), nil
}

// hangDiskUntilExit makes a master's disk hang for more than 30 s, after which the master must shut
// down. Its process can exit only once the hung operation returns.
func hangDiskUntilExit(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetAnyMaster(ctx, f)
	if err != nil {
		return "", err
	}
	d := inj.bed.disks[m.Name]
	d.Set(faultdisk.Faults{Hang: true})
	err = sleep.For(ctx, 34*time.Second) // the master's limit is 30 s
	d.Set(faultdisk.Faults{})
	if err = errors.Join(err, waitForDiskErrorExit(ctx, m)); err != nil {
		return "", err
	}
	return "gave up, and exit status 10 when the disk let go", inj.startAndRejoin(ctx, m)
}

// slowDisks delays every fsync, by less than the heartbeat timeout. Work must continue, and the
// leader should not be deposed.
func slowDisks(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	f.Target = "all"
	delay := inj.randomDuration(0.05, 0.2)
	for _, d := range inj.bed.disks {
		d.Set(faultdisk.Faults{SyncDelay: delay})
	}
	startTime := time.Now()
	err = sleep.For(ctx, inj.randomDuration(3, 5))
	_, changes := inj.clients.countCalls("", startTime, time.Now())
	for _, d := range inj.bed.disks {
		d.Set(faultdisk.Faults{})
	}
	if err != nil || changes == 0 {
		return "", errors.Join(err, errors.New("nothing was acknowledged with slow disks"))
	}
	leaderNote := "the leader stayed"
	if s, err := m.AwaitStatus(ctx); err != nil || s.GetTerm() != term {
		leaderNote = "the leader changed"
	}
	return fmt.Sprintf("%d ms a sync: %d changes acknowledged, %s", delay.Milliseconds(), changes, leaderNote), nil
}
