package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// processKinds are faults of processes, and of the contents of logs.
var processKinds = []faultKind{
	{name: "kill leader", inject: killLeader},
	{name: "kill follower", inject: killFollower},
	{name: "kill all masters", inject: killAll},
	{name: "stop leader", inject: stopLeader},
	{name: "freeze leader", inject: freezeLeader(freezeBySignal)},
	{name: "freeze leader by cgroup", inject: freezeLeader(freezeByCgroup), needs: needsCgroup},
	{name: "freeze follower", inject: freezeFollower},
	{name: "kill worker", inject: killWorker, worker: true},
	{name: "lose worker", inject: loseWorker, worker: true},
	{name: "freeze worker", inject: freezeWorker(freezeBySignal), worker: true},
	{name: "freeze worker and its programs", inject: freezeWorker(freezeByCgroup), worker: true, needs: needsCgroup},
	{name: "flip a bit", inject: flipBit},
	{name: "truncate log", inject: truncateLog},
	{name: "flip a bit of a snapshot", inject: flipSnapshotBit},
	{name: "flip bits of tasks on two", inject: corruptSpilledTasks},
}

func killLeader(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return restartLeader(ctx, inj, f, (*localcluster.Master).Kill)
}

func stopLeader(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return restartLeader(ctx, inj, f, (*localcluster.Master).Stop)
}

func restartLeader(ctx context.Context, inj *injector, f *checker.Fault, terminate func(*localcluster.Master) error) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	if err := terminate(m); err != nil {
		return "", err
	}
	effect, err := inj.waitUntilDeposed(ctx, m, term)
	return effect, errors.Join(err, inj.startAndRejoin(ctx, m))
}

func killFollower(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	if err := m.Kill(); err != nil {
		return "", err
	}
	effect := m.Process().Exit()
	return effect, errors.Join(sleep.For(ctx, inj.randomDuration(0.1, 2)), inj.startAndRejoin(ctx, m))
}

func killAll(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return restartAll(ctx, inj, f, syscall.SIGKILL)
}

// restartAll sends a signal to all masters together, waits for them to exit, and starts them again.
func restartAll(ctx context.Context, inj *injector, f *checker.Fault, signal syscall.Signal) (string, error) {
	f.Target = "all"
	for _, m := range inj.bed.cluster.Masters() { // signal all masters before waiting for any of them
		if err := m.Process().Signal(signal); err != nil {
			return "", err
		}
	}
	for _, m := range inj.bed.cluster.Masters() {
		<-m.Process().Done()
	}
	startTime := time.Now()
	if err := inj.bed.cluster.Start(); err != nil {
		return "", err
	}
	_, err := inj.bed.cluster.Leader(ctx)
	return fmt.Sprintf("a leader serves %d ms after the start", time.Since(startTime).Milliseconds()), err
}

func freezeLeader(freeze freezeFunc) faultFunc {
	return func(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
		m, term, err := inj.targetLeader(ctx, f)
		if err != nil {
			return "", err
		}
		thaw, err := freeze(ctx, inj.bed, m.Process())
		if err != nil {
			return "", err
		}
		effect, err := inj.waitUntilDeposed(ctx, m, term)
		err = errors.Join(err, sleep.For(ctx, inj.randomDuration(0, 3)), thaw())
		return effect, errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
	}
}

func freezeFollower(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	thaw, err := freezeBySignal(ctx, inj.bed, m.Process())
	if err != nil {
		return "", err
	}
	err = sleep.For(ctx, inj.randomDuration(1, 4))
	effect := ""
	if _, statusErr := m.Status(ctx); statusErr != nil {
		effect = "it did not answer"
	}
	return effect, errors.Join(err, thaw(), inj.bed.cluster.AwaitCatchUp(ctx, m))
}

// pickWorker returns the index of a random worker. It first restarts the worker if it has exited on
// its own, which happens if the cluster still considered its predecessor connected.
func (inj *injector) pickWorker(f *checker.Fault) (int, error) {
	i := inj.rng.IntN(len(inj.bed.workers))
	w := inj.bed.workers[i]
	f.Target = w.ID
	if w.Running() {
		return i, nil
	}
	restarted, err := inj.bed.startWorker(w.ID)
	if err == nil {
		inj.bed.workers[i] = restarted
	}
	return i, err
}

// killWorker kills a worker's process, and immediately starts a new process with the same id.
func killWorker(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.replaceWorker(ctx, f, 0)
}

// loseWorker kills a worker's process, and starts a new one only after the session has expired.
func loseWorker(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.replaceWorker(ctx, f, 11*time.Second)
}

func (inj *injector) replaceWorker(ctx context.Context, f *checker.Fault, delay time.Duration) (effect string, err error) {
	i, err := inj.pickWorker(f)
	if err != nil {
		return "", err
	}
	w := inj.bed.workers[i]
	if err := w.Kill(); err != nil {
		return "", err
	}
	effect = w.Exit()
	if err := sleep.For(ctx, delay); err != nil {
		return effect, err
	}
	restarted, err := inj.bed.startWorker(w.ID)
	if err == nil {
		inj.bed.workers[i] = restarted
	}
	return effect, err
}

// freezeWorker freezes a worker for longer than its session's TTL.
func freezeWorker(freeze freezeFunc) faultFunc {
	return func(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
		i, err := inj.pickWorker(f)
		if err != nil {
			return "", err
		}
		thaw, err := freeze(ctx, inj.bed, inj.bed.workers[i].Process)
		if err != nil {
			return "", err
		}
		err = sleep.For(ctx, inj.randomDuration(11, 13))
		return "it was silent for longer than its TTL", errors.Join(err, thaw(), sleep.For(ctx, time.Second))
	}
}
