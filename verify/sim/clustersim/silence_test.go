package clustersim

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedCluster is a cluster under a steady load, whose only faults are those that a test
// injects.
type scriptedCluster struct {
	*nemesis
	t *testing.T
}

// withScriptedCluster runs f in a bubble, once the masters have a leader.
func withScriptedCluster(t *testing.T, seed uint64, masters int, adjust func(*swarm), f func(c scriptedCluster)) {
	dir := inMemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		env := newSimEnv(seed, dir, nil)
		env.swarm = swarm{
			masters: masters, latency: 200 * time.Microsecond, jitter: 2 * time.Millisecond, maxThinkTime: 300 * time.Millisecond,
			maxSyncTime: 2 * time.Millisecond, snapshotBytes: 1 << 20, snapshotAge: time.Hour, scrubInterval: time.Hour, tailBytes: 1 << 20, fastFailover: true,
		}
		if adjust != nil {
			adjust(&env.swarm)
		}
		env.net, env.masters = newNetwork(env.newRand(1), env.swarm), nil
		for i := range masters {
			env.masters = append(env.masters, newMaster(env, i))
		}
		for _, m := range env.masters {
			m.start(diskCopy{dir: m.dataDir()})
		}
		ctx, cancel := context.WithCancel(context.Background())
		var load sync.WaitGroup
		defer func() {
			env.heal()
			time.Sleep(10 * time.Second)
			cancel()
			load.Wait()
			env.stopMasters()
			for _, p := range env.problems {
				t.Error(p)
			}
		}()
		time.Sleep(3 * time.Second)
		submitter := newSubmitter(env, 0)
		load.Go(func() { submitter.run(ctx) })
		f(scriptedCluster{&nemesis{simEnv: env, rng: env.newRand(2)}, t})
	})
}

// leaderAndFollowers returns the leader, and the followers in random order.
func (c scriptedCluster) leaderAndFollowers() (leader *master, followers []*master) {
	i := slices.IndexFunc(c.masters, (*master).isLeader)
	if i < 0 {
		c.t.Fatal("no master leads")
	}
	followers = slices.Delete(slices.Clone(c.masters), i, i+1)
	c.rng.Shuffle(len(followers), func(a, b int) { followers[a], followers[b] = followers[b], followers[a] })
	return c.masters[i], followers
}

// highestTerm returns the highest term of any master.
func (c scriptedCluster) highestTerm() (term uint64) {
	for _, m := range c.masters {
		if n, _ := m.runningNode(); n != nil {
			term = max(term, n.Status().Term)
		}
	}
	return term
}

// cutLinks cuts a master's links for d, in one direction or both.
func (c scriptedCluster) cutLinks(m *master, out, in bool, d time.Duration) {
	for _, o := range c.masters {
		if o != m && out {
			c.changeLinkFor(m, o, d, setCut)
		}
		if o != m && in {
			c.changeLinkFor(o, m, d, setCut)
		}
	}
}

// measureFailover injects a fault at the leader, and returns how long it takes until another master
// is the leader.
func (c scriptedCluster) measureFailover(fault func(leader *master)) time.Duration {
	time.Sleep(c.randomDuration(c.rng, time.Second))
	synctest.Wait()
	leader, followers := c.leaderAndFollowers()
	start := time.Now()
	fault(leader)
	for !slices.ContainsFunc(followers, (*master).isLeader) {
		time.Sleep(time.Millisecond)
		if time.Since(start) > 10*time.Second {
			c.t.Fatal("no new leader")
		}
	}
	took := time.Since(start)
	time.Sleep(10 * time.Second) // the fault ends, and the old leader catches up
	return took
}

const (
	// maxFastFailover bounds a failover after three missed heartbeats. Raft's own timers need at
	// least 500 ms.
	maxFastFailover       = 380 * time.Millisecond
	scriptedFaultDuration = 3 * time.Second
)

// An unresponsive leader is replaced in one election, before Raft's timers would detect it.
func TestSilentLeaderIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for name, tt := range map[string]struct {
		fault  func(c scriptedCluster, leader *master)
		within time.Duration
	}{
		"power cut":   {func(_ scriptedCluster, m *master) { m.kill(true, scriptedFaultDuration) }, maxFastFailover},
		"cable cut":   {func(c scriptedCluster, m *master) { c.cutLinks(m, true, true, scriptedFaultDuration) }, maxFastFailover},
		"cannot send": {func(c scriptedCluster, m *master) { c.cutLinks(m, true, false, scriptedFaultDuration) }, maxFastFailover},
		// The leader keeps sending until it has to wait for responses.
		"cannot receive": {func(c scriptedCluster, m *master) { c.cutLinks(m, false, true, scriptedFaultDuration) }, time.Second},
		// A write during the pause raises the p99 of fsync, and with it that master's silence
		// period.
		"guest is paused": {func(c scriptedCluster, m *master) { c.pauseMaster(m, 1500*time.Millisecond) }, maxFastFailover + 200*time.Millisecond},
	} {
		for _, masters := range []int{3, 5} {
			t.Run(fmt.Sprint(name, ", ", masters), func(t *testing.T) {
				withScriptedCluster(t, 1, masters, nil, func(c scriptedCluster) {
					for range 3 {
						term := c.highestTerm()
						took := c.measureFailover(func(m *master) { tt.fault(c, m) })
						if took > tt.within || c.highestTerm() != term+1 {
							c.t.Errorf("a new leader after %v and %d elections, want one within %v", took, c.highestTerm()-term, tt.within)
						}
					}
				})
			})
		}
	}
}

var failovers = flag.Int("failovers", 2, "rounds of TestSilentLeaderAndSilentFollower")

// With five masters, the agreement of three is enough, and they do not wait for the fourth.
func TestSilentLeaderAndSilentFollower(t *testing.T) {
	withScriptedCluster(t, *firstSeed, 5, nil, func(c scriptedCluster) {
		var gaps []time.Duration
		for range *failovers {
			term := c.highestTerm()
			took := c.measureFailover(func(m *master) {
				_, followers := c.leaderAndFollowers()
				c.cutLinks(m, true, true, scriptedFaultDuration)
				c.cutLinks(followers[0], true, true, scriptedFaultDuration)
			})
			gaps = append(gaps, took)
			if took > maxFastFailover || c.highestTerm() != term+1 {
				c.t.Errorf("a new leader after %v and %d elections, want one within %v", took, c.highestTerm()-term, maxFastFailover)
			}
		}
		slices.Sort(gaps)
		c.t.Logf("median %v, longest %v", gaps[len(gaps)/2], gaps[len(gaps)-1])
	})
}

func TestRaftTimersDetectSilenceWithoutFastFailover(t *testing.T) {
	withScriptedCluster(t, 1, 3, func(s *swarm) { s.fastFailover = false }, func(c scriptedCluster) {
		if took := c.measureFailover(func(m *master) { c.cutLinks(m, true, true, scriptedFaultDuration) }); took < 400*time.Millisecond {
			c.t.Errorf("a new leader after %v", took)
		}
	})
}

// After a leader that was only slow has been replaced, an equal pause does not replace another
// leader.
func TestSilencePeriodGrowsAfterFalseAlarm(t *testing.T) {
	withScriptedCluster(t, 1, 3, func(s *swarm) { s.maxThinkTime = 5 * time.Second }, func(c scriptedCluster) {
		const hiccup = 390 * time.Millisecond
		elections := func() uint64 {
			term := c.highestTerm()
			leader, _ := c.leaderAndFollowers()
			c.pauseMaster(leader, hiccup)
			time.Sleep(6 * time.Second)
			return c.highestTerm() - term
		}
		if n := elections(); n != 1 {
			c.t.Fatalf("%d elections after the first pause, want 1", n)
		}
		for range 5 {
			if n := elections(); n != 0 {
				c.t.Errorf("%d elections after a later pause", n)
			}
		}
	})
}

// There is no election while a quorum receives the leader's heartbeats, whatever happens to the
// other masters. Nor is there one after a pause of less than two heartbeats.
func TestNoElectionWhileMajorityHearsLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	long := func(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(scriptedFaultDuration))) }
	harmless := map[string]func(c scriptedCluster, leader *master, followers []*master){
		"a minority is cut off in some direction": func(c scriptedCluster, _ *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				way := c.rng.IntN(3)
				c.cutLinks(m, way != 0, way != 1, long(c.rng))
			}
		},
		"one-way links between the leader and a minority": func(c scriptedCluster, leader *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				from, to := leader, m
				if c.rng.IntN(2) == 0 {
					from, to = to, from
				}
				c.changeLinkFor(from, to, long(c.rng), setCut)
			}
		},
		"a minority is paused": func(c scriptedCluster, _ *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				c.pauseMaster(m, long(c.rng)/2)
			}
		},
		"the followers lose the leader one after the other": func(c scriptedCluster, leader *master, followers []*master) {
			for _, m := range followers {
				until := time.Now().Add(450 * time.Millisecond)
				c.net.updateLink(leader.host, m.host, func(l *link) { l.cloggedUntil = until })
				time.Sleep(460 * time.Millisecond)
			}
		},
		"a follower's word of a silence arrives late": func(c scriptedCluster, leader *master, followers []*master) {
			first, second := followers[0], followers[1]
			now := time.Now()
			c.net.updateLink(leader.host, first.host, func(l *link) { l.cloggedUntil = now.Add(450 * time.Millisecond) })
			c.net.updateLink(first.host, second.host, func(l *link) { l.cloggedUntil = now.Add(1400 * time.Millisecond) })
			time.Sleep(time.Second)
			c.net.updateLink(leader.host, second.host, func(l *link) { l.cloggedUntil = now.Add(1480 * time.Millisecond) })
		},
		"all followers' disks stall, within the leader's lease": func(c scriptedCluster, _ *master, followers []*master) {
			until := time.Now().Add(390 * time.Millisecond)
			for _, m := range followers {
				m.updateDisk(func(d *disk) { d.hangUntil = until })
			}
		},
		"the leader's disk stalls": func(c scriptedCluster, leader *master, _ []*master) {
			leader.updateDisk(func(d *disk) { d.hangUntil = time.Now().Add(1500 * time.Millisecond) })
		},
		"the leader pauses briefly": func(c scriptedCluster, leader *master, _ []*master) {
			c.pauseMaster(leader, 190*time.Millisecond)
		},
	}
	for name, fault := range harmless {
		for _, masters := range []int{3, 5} {
			t.Run(fmt.Sprint(name, ", ", masters), func(t *testing.T) {
				withScriptedCluster(t, *firstSeed, masters, nil, func(c scriptedCluster) {
					term := c.highestTerm()
					for round := range 4 {
						leader, followers := c.leaderAndFollowers()
						fault(c, leader, followers)
						time.Sleep(scriptedFaultDuration + 2*time.Second + c.randomDuration(c.rng, time.Second))
						if c.highestTerm() != term {
							c.t.Fatalf("round %d: term %d became %d", round, term, c.highestTerm())
						}
					}
				})
			})
		}
	}
}

// A follower that was down for a long time receives its entries right after its restart. Raft by
// itself would wait up to ten seconds before it retries.
func TestReturningFollowerCatchesUpImmediately(t *testing.T) {
	withScriptedCluster(t, 1, 3, nil, func(c scriptedCluster) {
		for range 3 {
			synctest.Wait()
			leader, followers := c.leaderAndFollowers()
			down := 30*time.Second + c.randomDuration(c.rng, 10*time.Second)
			followers[0].kill(false, down)
			time.Sleep(down)
			n, _ := leader.runningNode()
			index := n.Position().Index
			time.Sleep(time.Second)
			if back, _ := followers[0].runningNode(); back == nil || back.Position().Index < index {
				c.t.Errorf("a second after its start, the follower has not reached entry %d", index)
			}
		}
	})
}
