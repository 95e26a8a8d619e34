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

// calmCluster is a cluster under a steady load whose only faults are those that a test causes.
type calmCluster struct {
	*nemesis
	t *testing.T
}

// withCalmCluster runs f in a bubble, once the masters have a leader.
func withCalmCluster(t *testing.T, seed uint64, masters int, adjust func(*swarm), f func(c calmCluster)) {
	dir := inMemory(t)
	synctest.Test(t, func(t *testing.T) {
		env := newSimEnv(seed, dir, nil)
		env.swarm = swarm{
			masters: masters, latency: 200 * time.Microsecond, jitter: 2 * time.Millisecond, think: 300 * time.Millisecond,
			sync: 2 * time.Millisecond, snapshotBytes: 1 << 20, snapshotAge: time.Hour, scrubInterval: time.Hour, tailBytes: 1 << 20, observedDeath: true,
		}
		if adjust != nil {
			adjust(&env.swarm)
		}
		env.net, env.masters = newNetwork(env.random(1), env.swarm), nil
		for i := range masters {
			env.masters = append(env.masters, newMaster(env, i))
		}
		for _, m := range env.masters {
			m.start(diskCopy{dir: m.path()})
		}
		ctx, end := context.WithCancel(context.Background())
		var load sync.WaitGroup
		defer func() {
			env.heal()
			time.Sleep(10 * time.Second)
			end()
			load.Wait()
			env.stop()
			for _, p := range env.problems {
				t.Error(p)
			}
		}()
		time.Sleep(3 * time.Second)
		submitter := newSubmitter(env, 0)
		load.Go(func() { submitter.run(ctx) })
		f(calmCluster{&nemesis{simEnv: env, rng: env.random(2)}, t})
	})
}

// roles returns the leader, and the followers in random order.
func (c calmCluster) roles() (leader *master, followers []*master) {
	i := slices.IndexFunc(c.masters, (*master).leads)
	if i < 0 {
		c.t.Fatal("no master leads")
	}
	followers = slices.Delete(slices.Clone(c.masters), i, i+1)
	c.rng.Shuffle(len(followers), func(a, b int) { followers[a], followers[b] = followers[b], followers[a] })
	return c.masters[i], followers
}

// term returns the highest term of any master.
func (c calmCluster) term() (term uint64) {
	for _, m := range c.masters {
		if n, _ := m.up(); n != nil {
			term = max(term, n.Status().Term)
		}
	}
	return term
}

// sever cuts a master's links for d, in one direction or both.
func (c calmCluster) sever(m *master, out, in bool, d time.Duration) {
	for _, o := range c.masters {
		if o != m && out {
			c.link(m, o, d, cut)
		}
		if o != m && in {
			c.link(o, m, d, cut)
		}
	}
}

// failover causes a fault at the leader, and returns how long it took until another master served.
func (c calmCluster) failover(fault func(leader *master)) time.Duration {
	time.Sleep(c.chance(c.rng, time.Second))
	synctest.Wait()
	leader, followers := c.roles()
	began := time.Now()
	fault(leader)
	for !slices.ContainsFunc(followers, (*master).leads) {
		if time.Sleep(time.Millisecond); time.Since(began) > 10*time.Second {
			c.t.Fatal("no new leader")
		}
	}
	took := time.Since(began)
	time.Sleep(10 * time.Second) // the fault ends, and the old leader catches up
	return took
}

const (
	// byAgreement bounds a failover after three silent heartbeats. Raft's timers need 500 ms at least.
	byAgreement = 380 * time.Millisecond
	faultLasts  = 3 * time.Second
)

// A silent leader is replaced in one election, before Raft's timers could do it.
func TestSilentLeaderIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for name, tt := range map[string]struct {
		fault  func(c calmCluster, leader *master)
		within time.Duration
	}{
		"power cut":   {func(_ calmCluster, m *master) { m.kill(true, faultLasts) }, byAgreement},
		"cable cut":   {func(c calmCluster, m *master) { c.sever(m, true, true, faultLasts) }, byAgreement},
		"cannot send": {func(c calmCluster, m *master) { c.sever(m, true, false, faultLasts) }, byAgreement},
		// It goes on sending until it waits for answers.
		"cannot receive": {func(c calmCluster, m *master) { c.sever(m, false, true, faultLasts) }, time.Second},
		// A write that the pause has caught raises the p99 of fsync, and with it that master's period.
		"guest is paused": {func(c calmCluster, m *master) { c.pause(m, 1500*time.Millisecond) }, byAgreement + 200*time.Millisecond},
	} {
		for _, masters := range []int{3, 5} {
			t.Run(fmt.Sprint(name, ", ", masters), func(t *testing.T) {
				withCalmCluster(t, 1, masters, nil, func(c calmCluster) {
					for range 3 {
						term := c.term()
						took := c.failover(func(m *master) { tt.fault(c, m) })
						if took > tt.within || c.term() != term+1 {
							c.t.Errorf("a new leader after %v and %d elections, want one within %v", took, c.term()-term, tt.within)
						}
					}
				})
			})
		}
	}
}

var failovers = flag.Int("failovers", 2, "rounds of TestSilentLeaderAndSilentFollower")

// With five masters, three that agree are enough, and they do not wait for the fourth.
func TestSilentLeaderAndSilentFollower(t *testing.T) {
	withCalmCluster(t, *first, 5, nil, func(c calmCluster) {
		var gaps []time.Duration
		for range *failovers {
			term := c.term()
			took := c.failover(func(m *master) {
				_, followers := c.roles()
				c.sever(m, true, true, faultLasts)
				c.sever(followers[0], true, true, faultLasts)
			})
			if gaps = append(gaps, took); took > byAgreement || c.term() != term+1 {
				c.t.Errorf("a new leader after %v and %d elections, want one within %v", took, c.term()-term, byAgreement)
			}
		}
		slices.Sort(gaps)
		c.t.Logf("median %v, longest %v", gaps[len(gaps)/2], gaps[len(gaps)-1])
	})
}

func TestSilenceIsLeftToRaftWhenTurnedOff(t *testing.T) {
	withCalmCluster(t, 1, 3, func(s *swarm) { s.observedDeath = false }, func(c calmCluster) {
		if took := c.failover(func(m *master) { c.sever(m, true, true, faultLasts) }); took < 400*time.Millisecond {
			c.t.Errorf("a new leader after %v", took)
		}
	})
}

// After a leader that was only slow has been replaced, the same pause replaces no other.
func TestSilencePeriodLearns(t *testing.T) {
	withCalmCluster(t, 1, 3, func(s *swarm) { s.think = 5 * time.Second }, func(c calmCluster) {
		const hiccup = 390 * time.Millisecond
		elections := func() uint64 {
			term := c.term()
			leader, _ := c.roles()
			c.pause(leader, hiccup)
			time.Sleep(6 * time.Second)
			return c.term() - term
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

// There is no election while a majority hears the leader, whatever happens to the others, and none
// for a pause of less than two heartbeats.
func TestNoElectionWhileMajorityHearsLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	long := func(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(faultLasts))) }
	harmless := map[string]func(c calmCluster, leader *master, followers []*master){
		"a minority is cut off in some direction": func(c calmCluster, _ *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				way := c.rng.IntN(3)
				c.sever(m, way != 0, way != 1, long(c.rng))
			}
		},
		"one-way links between the leader and a minority": func(c calmCluster, leader *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				from, to := leader, m
				if c.rng.IntN(2) == 0 {
					from, to = to, from
				}
				c.link(from, to, long(c.rng), cut)
			}
		},
		"a minority is paused": func(c calmCluster, _ *master, followers []*master) {
			for _, m := range followers[:len(followers)/2] {
				c.pause(m, long(c.rng)/2)
			}
		},
		"the followers lose the leader one after the other": func(c calmCluster, leader *master, followers []*master) {
			for _, m := range followers {
				until := time.Now().Add(450 * time.Millisecond)
				c.net.change(leader.host, m.host, func(l *link) { l.clogged = until })
				time.Sleep(460 * time.Millisecond)
			}
		},
		"a follower's word of a silence arrives late": func(c calmCluster, leader *master, followers []*master) {
			first, second := followers[0], followers[1]
			now := time.Now()
			c.net.change(leader.host, first.host, func(l *link) { l.clogged = now.Add(450 * time.Millisecond) })
			c.net.change(first.host, second.host, func(l *link) { l.clogged = now.Add(1400 * time.Millisecond) })
			time.Sleep(time.Second)
			c.net.change(leader.host, second.host, func(l *link) { l.clogged = now.Add(1480 * time.Millisecond) })
		},
		"all followers' disks stall, within the leader's lease": func(c calmCluster, _ *master, followers []*master) {
			until := time.Now().Add(390 * time.Millisecond)
			for _, m := range followers {
				m.change(func(d *disk) { d.hangs = until })
			}
		},
		"the leader's disk stalls": func(c calmCluster, leader *master, _ []*master) {
			leader.change(func(d *disk) { d.hangs = time.Now().Add(1500 * time.Millisecond) })
		},
		"the leader pauses briefly": func(c calmCluster, leader *master, _ []*master) {
			c.pause(leader, 190*time.Millisecond)
		},
	}
	for name, fault := range harmless {
		for _, masters := range []int{3, 5} {
			t.Run(fmt.Sprint(name, ", ", masters), func(t *testing.T) {
				withCalmCluster(t, *first, masters, nil, func(c calmCluster) {
					term := c.term()
					for round := range 4 {
						leader, followers := c.roles()
						fault(c, leader, followers)
						time.Sleep(faultLasts + 2*time.Second + c.chance(c.rng, time.Second))
						if c.term() != term {
							c.t.Fatalf("round %d: term %d became %d", round, term, c.term())
						}
					}
				})
			})
		}
	}
}

// A follower that was down for a minute has its entries right after it is back. Raft by itself
// would wait up to ten seconds before it tries again.
func TestReturningFollowerCatchesUpAtOnce(t *testing.T) {
	withCalmCluster(t, 1, 3, nil, func(c calmCluster) {
		for range 3 {
			synctest.Wait()
			leader, followers := c.roles()
			down := 30*time.Second + c.chance(c.rng, 10*time.Second)
			followers[0].kill(false, down)
			time.Sleep(down)
			n, _ := leader.up()
			index := n.Position().Index
			time.Sleep(time.Second)
			if back, _ := followers[0].up(); back == nil || back.Position().Index < index {
				c.t.Errorf("a second after its start, the follower has not reached entry %d", index)
			}
		}
	})
}
