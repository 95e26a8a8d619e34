package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
)

const (
	// minFaultDuration is the minimum time for which a master stays down. A master that returns
	// sooner counts as slow rather than lost, and masters and SDKs would then wait longer in the
	// next round.
	minFaultDuration = 2500 * time.Millisecond
	// minProxiedFaultDuration also covers a proxy's health checks, and the stalls after the first.
	minProxiedFaultDuration = 8 * time.Second
	// proxyRecoveryTime lets a proxy use a repaired master again, so that each round has one fault.
	// nginx leaves a failed master out for 10 s.
	proxyRecoveryTime = 11 * time.Second
	// warmupTime lets the callers connect, and the followers start monitoring the leader, before a
	// fault.
	warmupTime = 500 * time.Millisecond
	// roundTimeout aborts a run in which a caller hangs.
	roundTimeout = time.Minute
)

// fault is one way to lose a master.
type fault struct {
	name, title     string
	pickVictim      victimFunc
	inject, repair  func(*testbed, *localcluster.Master) error
	needsNamespaces bool
	// routeToRestarted sends all callers to the master as soon as it listens again, as a load
	// balancer might.
	routeToRestarted bool
}

// victimFunc chooses the master that fails in a round.
type victimFunc func(all []*localcluster.Master, leader *localcluster.Master, round int) *localcluster.Master

func pickLeader(_ []*localcluster.Master, leader *localcluster.Master, _ int) *localcluster.Master {
	return leader
}

func pickFollower(all []*localcluster.Master, leader *localcluster.Master, round int) *localcluster.Master {
	return without(all, leader)[round%(len(all)-1)]
}

func pickRoundRobin(all []*localcluster.Master, _ *localcluster.Master, round int) *localcluster.Master {
	return all[round%len(all)]
}

func without(all []*localcluster.Master, excluded ...*localcluster.Master) []*localcluster.Master {
	return slices.DeleteFunc(slices.Clone(all), func(m *localcluster.Master) bool { return slices.Contains(excluded, m) })
}

var faults = []fault{
	{name: "kill", title: "leader killed (`kill -9`)", pickVictim: pickLeader, inject: kill, repair: start},
	{name: "freeze", title: "leader frozen (`SIGSTOP`)", pickVictim: pickLeader, inject: freeze, repair: thaw},
	{name: "cut", title: "leader's link cut", pickVictim: pickLeader, inject: isolate, repair: healNetwork, needsNamespaces: true},
	{name: "freeze-follower", title: "follower frozen", pickVictim: pickFollower, inject: freeze, repair: thaw},
	{name: "restart", title: "rolling restart", pickVictim: pickRoundRobin, inject: stop, repair: start, routeToRestarted: true},
}

func kill(_ *testbed, m *localcluster.Master) error        { return m.Kill() }
func stop(_ *testbed, m *localcluster.Master) error        { return m.Stop() }
func start(_ *testbed, m *localcluster.Master) error       { return m.Start() }
func freeze(_ *testbed, m *localcluster.Master) error      { return m.Process().Freeze() }
func thaw(_ *testbed, m *localcluster.Master) error        { return m.Process().Thaw() }
func healNetwork(s *testbed, _ *localcluster.Master) error { return s.bridge.Heal() }

// isolate drops all packets to and from a master, including those of callers.
func isolate(s *testbed, m *localcluster.Master) error {
	rest := []string{netspace.Here}
	for _, other := range without(s.Masters(), m) {
		rest = append(rest, other.Name)
	}
	return errors.Join(s.bridge.Block([]string{m.Name}, rest), s.bridge.Block(rest, []string{m.Name}))
}

// runRound injects the fault once, and returns the gaps of each caller.
func (f fault) runRound(ctx context.Context, s *testbed, callers *callerGroup, number int) ([]gapSummary, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	leader, err := s.Leader(ctx)
	if err != nil {
		return nil, err
	}
	victim := f.pickVictim(s.Masters(), leader, number)
	sdks := append([]*localcluster.Master{victim}, without(s.Masters(), victim)...)
	if err := callers.setRoute(ctx, route{sdks, without(s.Masters(), victim, leader)[0]}); err != nil {
		return nil, err
	}
	if err := sleep.For(ctx, warmupTime); err != nil {
		return nil, err
	}
	callers.resetGaps()
	startTime := time.Now()
	if err := f.inject(s, victim); err != nil {
		return nil, err
	}
	duration := minFaultDuration
	if s.proxy != nil {
		duration = minProxiedFaultDuration
	}
	if err := errors.Join(sleep.For(ctx, duration-time.Since(startTime)), callers.waitForAcks(ctx)); err != nil {
		return nil, err
	}
	gaps := callers.gaps()
	if err := f.repair(s, victim); err != nil {
		return nil, err
	}
	if f.routeToRestarted {
		if err := callers.setRoute(ctx, route{sdks, victim}); err != nil {
			return nil, err
		}
	}
	if s.proxy != nil {
		if err := sleep.For(ctx, proxyRecoveryTime); err != nil {
			return nil, err
		}
	}
	return gaps, s.AwaitCatchUp(ctx, victim)
}
