package top

import (
	"cmp"
	"fmt"
	"time"
)

const (
	maxSamples = 600 // about one sample per second
	maxNotices = 50
	// bannerDuration is how long a notice, such as a change of leader, stays in the header.
	bannerDuration = 10 * time.Second
)

// rateSample holds the rates of one refresh, in tasks per second. It is one point in the charts.
type rateSample struct{ in, done, dead float64 }

// notice describes a change of a master or of the leadership that top has observed.
type notice struct {
	at        time.Time
	text      string
	isProblem bool
}

// history derives rates, chart samples and notices from successive Snapshots.
type history struct {
	last          *Snapshot
	samples       []rateSample
	notices       []notice
	leader        string // the name of the last known leader
	term          uint64
	leaderless    bool              // the loss of the leader has been reported
	unreachable   map[string]bool   // keyed by address
	names         map[string]string // the names of the masters that have responded before, by address
	commitLatency time.Duration     // the mean since the previous refresh; 0 if there were no commits
}

// add records the next Snapshot, and fills in its rates.
func (h *history) add(snap *Snapshot) {
	h.computeRates(snap)
	h.detectChanges(snap)
	h.last = snap
}

// computeRates compares snap with the previous Snapshot. It fills in the rates of snap, and records
// a sample and the commit latency.
func (h *history) computeRates(snap *Snapshot) {
	if h.last == nil {
		return
	}
	elapsed := snap.At.Sub(h.last.At).Seconds()
	if elapsed <= 0 {
		return
	}
	queues := make(map[string]*Queue, len(h.last.Queues))
	for i := range h.last.Queues {
		queues[h.last.Queues[i].Name] = &h.last.Queues[i]
	}
	s := rateSample{dead: rate(h.last.totals().dead, snap.totals().dead, elapsed)}
	for i := range snap.Queues { // queues can be created and deleted, so sum their rates and not their counters
		q, old := &snap.Queues[i], queues[snap.Queues[i].Name]
		if old == nil {
			old = new(Queue)
		}
		q.In, q.Done = rate(old.Submitted, q.Submitted, elapsed), rate(old.Ended, q.Ended, elapsed)
		s.in += q.In
		s.done += q.Done
	}
	h.samples = append(h.samples, s)
	if n := len(h.samples) - maxSamples; n > 0 {
		h.samples = h.samples[n:]
	}
	workers := make(map[string]*Worker, len(h.last.Workers))
	for i := range h.last.Workers {
		workers[h.last.Workers[i].ID] = &h.last.Workers[i]
	}
	for i := range snap.Workers {
		if w, old := &snap.Workers[i], workers[snap.Workers[i].ID]; old != nil {
			w.Rate = rate(old.Completed, w.Completed, elapsed)
		}
	}
	h.commitLatency = 0
	if leader, prevLeader := snap.leader(), h.last.leader(); leader != nil && prevLeader != nil && leader.Name == prevLeader.Name && leader.Commits > prevLeader.Commits && leader.CommitNanos > prevLeader.CommitNanos {
		h.commitLatency = time.Duration((leader.CommitNanos - prevLeader.CommitNanos) / (leader.Commits - prevLeader.Commits))
	}
}

// rate returns a counter's increase per second. It is never negative, because counters restart when
// the state is replaced.
func rate(before, now uint64, seconds float64) float64 {
	if now <= before {
		return 0
	}
	return float64(now-before) / seconds
}

// detectChanges adds a notice for each master that has become unreachable or has returned, and for
// each change of leadership.
func (h *history) detectChanges(snap *Snapshot) {
	unreachable := make(map[string]bool, len(snap.Masters))
	if h.names == nil {
		h.names = make(map[string]string)
	}
	for i := range snap.Masters {
		m := &snap.Masters[i]
		if m.Name != "" {
			h.names[m.Address] = m.Name
		}
		unreachable[m.Address] = m.Fault != ""
		wasUnreachable, known := h.unreachable[m.Address]
		switch {
		case known && !wasUnreachable && m.Fault != "":
			h.addNotice(snap.At, true, "%s does not answer: %s", h.masterName(m), m.Fault)
		case known && wasUnreachable && m.Fault == "":
			h.addNotice(snap.At, false, "%s is back", m.Name)
		}
	}
	h.unreachable = unreachable
	leader := snap.leader()
	switch {
	case leader == nil && h.leader != "" && !h.leaderless:
		h.leaderless = true
		h.addNotice(snap.At, true, "no leader")
	case leader == nil:
	case h.leader == "":
		h.leader = leader.Name
		h.term = leader.Term
		h.leaderless = false
	case leader.Name != h.leader || leader.Term != h.term:
		from := h.leader
		h.leader = leader.Name
		h.term = leader.Term
		h.leaderless = false
		if from == leader.Name {
			h.addNotice(snap.At, false, "%s leads again, in term %d", leader.Name, leader.Term)
		} else {
			h.addNotice(snap.At, false, "%s leads now, in term %d, after %s", leader.Name, leader.Term, from)
		}
	case h.leaderless:
		h.leaderless = false
		h.addNotice(snap.At, false, "%s leads again, in term %d", leader.Name, leader.Term)
	}
}

// masterName returns a master's name. For an unreachable master it falls back to the last known
// name, and then to the address.
func (h *history) masterName(m *Master) string { return cmp.Or(m.Name, h.names[m.Address], m.Address) }

func (h *history) addNotice(at time.Time, isProblem bool, format string, args ...any) {
	h.notices = append(h.notices, notice{at, fmt.Sprintf(format, args...), isProblem})
	if n := len(h.notices) - maxNotices; n > 0 {
		h.notices = h.notices[n:]
	}
}

// banner returns the newest notice, or nil if there is none within bannerDuration.
func (h *history) banner(now time.Time) *notice {
	if n := len(h.notices); n > 0 && now.Sub(h.notices[n-1].at) < bannerDuration {
		return &h.notices[n-1]
	}
	return nil
}
