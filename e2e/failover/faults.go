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
	// faultLasts is how long a master stays away at least. One that is back sooner counts as slow
	// rather than lost, and masters and SDKs then wait longer for the next one.
	faultLasts = 2500 * time.Millisecond
	// warmUp lets callers connect, and followers watch the leader, before a fault.
	warmUp = 500 * time.Millisecond
	// roundLimit ends a run in which a caller hangs.
	roundLimit = time.Minute
)

// fault is one way to lose a master.
type fault struct {
	name, title     string
	victim          victim
	inject, repair  func(*site, *localcluster.Master) error
	needsNamespaces bool
	// rushed sends all callers to the master as soon as it listens again, as a load balancer might.
	rushed bool
}

// victim chooses the master that a round loses.
type victim func(all []*localcluster.Master, leader *localcluster.Master, round int) *localcluster.Master

func theLeader(_ []*localcluster.Master, leader *localcluster.Master, _ int) *localcluster.Master {
	return leader
}

func aFollower(all []*localcluster.Master, leader *localcluster.Master, round int) *localcluster.Master {
	return without(all, leader)[round%(len(all)-1)]
}

func eachInTurn(all []*localcluster.Master, _ *localcluster.Master, round int) *localcluster.Master {
	return all[round%len(all)]
}

func without(all []*localcluster.Master, some ...*localcluster.Master) []*localcluster.Master {
	return slices.DeleteFunc(slices.Clone(all), func(m *localcluster.Master) bool { return slices.Contains(some, m) })
}

var faults = []fault{
	{name: "kill", title: "leader killed (`kill -9`)", victim: theLeader, inject: kill, repair: start},
	{name: "freeze", title: "leader frozen (`SIGSTOP`)", victim: theLeader, inject: freeze, repair: thaw},
	{name: "cut", title: "leader's link cut", victim: theLeader, inject: cut, repair: mend, needsNamespaces: true},
	{name: "freeze-follower", title: "follower frozen", victim: aFollower, inject: freeze, repair: thaw},
	{name: "restart", title: "rolling restart", victim: eachInTurn, inject: stop, repair: start, rushed: true},
}

func kill(_ *site, m *localcluster.Master) error   { return m.Kill() }
func stop(_ *site, m *localcluster.Master) error   { return m.Stop() }
func start(_ *site, m *localcluster.Master) error  { return m.Start() }
func freeze(_ *site, m *localcluster.Master) error { return m.Process().Freeze() }
func thaw(_ *site, m *localcluster.Master) error   { return m.Process().Thaw() }
func mend(s *site, _ *localcluster.Master) error   { return s.bridge.Heal() }

// cut drops all packets to and from a master, those of callers too.
func cut(s *site, m *localcluster.Master) error {
	rest := []string{netspace.Here}
	for _, other := range without(s.Masters(), m) {
		rest = append(rest, other.Name)
	}
	return errors.Join(s.bridge.Block([]string{m.Name}, rest), s.bridge.Block(rest, []string{m.Name}))
}

// round injects the fault once, and returns the longest gap of each caller.
func (f fault) round(ctx context.Context, s *site, all *crowd, number int) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	leader, err := s.Leader(ctx)
	if err != nil {
		return nil, err
	}
	lost := f.victim(s.Masters(), leader, number)
	sdks := append([]*localcluster.Master{lost}, without(s.Masters(), lost)...)
	if err := all.route(ctx, route{sdks, without(s.Masters(), lost, leader)[0]}); err != nil {
		return nil, err
	}
	if err := sleep.For(ctx, warmUp); err != nil {
		return nil, err
	}
	all.resetGaps()
	began := time.Now()
	if err := f.inject(s, lost); err != nil {
		return nil, err
	}
	if err := errors.Join(sleep.For(ctx, faultLasts-time.Since(began)), all.flowing(ctx)); err != nil {
		return nil, err
	}
	gaps := all.gaps()
	if err := f.repair(s, lost); err != nil {
		return nil, err
	}
	if f.rushed {
		if err := all.route(ctx, route{sdks, lost}); err != nil {
			return nil, err
		}
	}
	return gaps, s.AwaitCatchUp(ctx, lost)
}
