package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// networkKinds are faults of the network between masters and clients.
var networkKinds = []faultKind{
	{name: "cut leader off", inject: partitionLeader},
	{name: "cut leader off with clients", inject: partitionLeaderWithClients},
	{name: "leader is not heard", inject: blockLeaderOutbound},
	{name: "leader does not hear", inject: blockLeaderInbound},
	{name: "cut follower off", inject: partitionFollower},
	{name: "follower is not heard", inject: blockFollowerOutbound},
	{name: "cut every master off", inject: partitionAllMasters},
	{name: "slow links", inject: slowLinks, needs: needsDelay},
	{name: "lossy links", inject: lossyLinks, needs: needsDelay},
}

func partitionLeader(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectLeader(ctx, f, func(m *localcluster.Master) error {
		return partition(inj.bed.net, []string{m.Name}, inj.otherMasterNames(m))
	})
}

// blockLeaderOutbound drops the leader's messages to the followers, which therefore start an
// election. Their vote requests and heartbeats reach the old leader, but its responses do not reach
// them.
func blockLeaderOutbound(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectLeader(ctx, f, func(m *localcluster.Master) error {
		return inj.bed.net.Block([]string{m.Name}, inj.otherMasterNames(m))
	})
}

// blockLeaderInbound drops the followers' messages to the leader. The leader must step down,
// because it receives no acknowledgements.
func blockLeaderInbound(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectLeader(ctx, f, func(m *localcluster.Master) error {
		return inj.bed.net.Block(inj.otherMasterNames(m), []string{m.Name})
	})
}

// disconnectLeader applies disconnect to the leader, and heals the network after another master has
// led for a while.
func (inj *injector) disconnectLeader(ctx context.Context, f *checker.Fault, disconnect func(*localcluster.Master) error) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	if err := disconnect(m); err != nil {
		return "", err
	}
	effect, err := inj.waitUntilDeposed(ctx, m, term)
	err = errors.Join(err, sleep.For(ctx, inj.randomDuration(0, 3)), inj.bed.net.Heal())
	return effect, errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
}

// ackGracePeriod is a generous bound on how long a leader that has lost its followers may still
// acknowledge earlier requests, and on how long its lease lasts.
const ackGracePeriod = 1500 * time.Millisecond

// partitionLeaderWithClients isolates the leader together with half of the clients and workers.
// They keep writing to it during and after the partition. No write may be acknowledged on their
// side while it lasts.
func partitionLeaderWithClients(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	startTime := time.Now()
	f.CutOff = sideWorkers
	if err := partition(inj.bed.net, []string{m.Name, sideParty}, append(inj.otherMasterNames(m), mainParty)); err != nil {
		return "", err
	}
	effect, err := inj.waitUntilDeposed(ctx, m, term)
	err = errors.Join(err, sleep.For(ctx, ackGracePeriod+inj.randomDuration(1, 3)))
	calls, changes := inj.clients.countCalls(sideParty, startTime.Add(ackGracePeriod), time.Now())
	if err = errors.Join(err, inj.bed.net.Heal()); err != nil {
		return effect, err
	}
	switch {
	case changes > 0:
		return effect, invariant.Violation("L3", "%d of %d calls on the side of the old leader were acknowledged", changes, calls)
	case calls == 0:
		return "", inj.bed.cluster.AwaitCatchUp(ctx, m)
	}
	return fmt.Sprintf("%s; %d calls on the other side, none acknowledged", effect, calls), inj.bed.cluster.AwaitCatchUp(ctx, m)
}

func partitionFollower(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectFollower(ctx, f, func(m *localcluster.Master) error {
		return partition(inj.bed.net, []string{m.Name}, inj.otherMasterNames(m))
	})
}

// blockFollowerOutbound lets a follower receive all messages, but drops its responses.
func blockFollowerOutbound(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectFollower(ctx, f, func(m *localcluster.Master) error {
		return inj.bed.net.Block([]string{m.Name}, inj.otherMasterNames(m))
	})
}

func (inj *injector) disconnectFollower(ctx context.Context, f *checker.Fault, disconnect func(*localcluster.Master) error) (string, error) {
	m, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	if err := disconnect(m); err != nil {
		return "", err
	}
	err = sleep.For(ctx, inj.randomDuration(1, 4))
	effect := inj.describeLag(ctx, m)
	err = errors.Join(err, inj.bed.net.Heal())
	return effect, errors.Join(err, inj.bed.cluster.AwaitCatchUp(ctx, m))
}

// describeLag describes how far a master is behind the leader. It returns "" if the master is not
// behind, or if that cannot be determined.
func (n *nemesis) describeLag(ctx context.Context, m *localcluster.Master) string {
	leader, err := n.bed.cluster.Leader(ctx)
	if err != nil {
		return ""
	}
	have, err := m.AwaitStatus(ctx)
	if err != nil {
		return ""
	}
	want, err := leader.AwaitStatus(ctx)
	if err != nil || want.GetAppliedIndex() <= have.GetAppliedIndex() {
		return ""
	}
	return fmt.Sprintf("it was %d entries behind", want.GetAppliedIndex()-have.GetAppliedIndex())
}

// partitionAllMasters isolates the masters from each other, so that there is no quorum. All clients
// still reach all masters, and no master may acknowledge a write.
func partitionAllMasters(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	f.Target = "all"
	startTime := time.Now()
	for _, m := range inj.bed.cluster.Masters() {
		if err := inj.bed.net.Block([]string{m.Name}, inj.otherMasterNames(m)); err != nil {
			return "", err
		}
	}
	err := inj.bed.cluster.AwaitNoLeader(ctx)
	timeToLeaderless := time.Since(startTime)
	err = errors.Join(err, sleep.For(ctx, ackGracePeriod+inj.randomDuration(1, 3)))
	calls, changes := inj.clients.countCalls("", startTime.Add(ackGracePeriod), time.Now())
	if err = errors.Join(err, inj.bed.net.Heal()); err != nil {
		return "", err
	}
	if changes > 0 {
		return "", invariant.Violation("L3", "%d of %d calls were acknowledged without a majority", changes, calls)
	}
	healed := time.Now()
	if _, err := inj.bed.cluster.Leader(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("nobody led after %d ms, %d calls, none acknowledged; a leader %d ms after the heal",
		timeToLeaderless.Milliseconds(), calls, time.Since(healed).Milliseconds()), nil
}

func slowLinks(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.degradeLinks(ctx, f, inj.randomDuration(0.005, 0.06), 0)
}

func lossyLinks(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.degradeLinks(ctx, f, 2*time.Millisecond, 0.05+0.1*inj.rng.Float64())
}

// degradeLinks adds delay and packet loss to all links between masters for a few seconds. The
// effect reports how many calls completed in that time.
func (inj *injector) degradeLinks(ctx context.Context, f *checker.Fault, delay time.Duration, loss float64) (string, error) {
	f.Target = "all"
	if err := inj.bed.net.Slow(delay, loss); err != nil {
		return "", err
	}
	startTime := time.Now()
	err := sleep.For(ctx, inj.randomDuration(2, 5))
	if err = errors.Join(err, inj.bed.net.Heal()); err != nil {
		return "", err
	}
	calls, changes := inj.clients.countCalls("", startTime, time.Now())
	return fmt.Sprintf("%d ms and %.0f %% loss: %d calls, %d changes acknowledged", delay.Milliseconds(), 100*loss, calls, changes), nil
}
