package model

import (
	"regexp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

type queue struct {
	name     string
	paused   bool
	pausedAt int64 // the time of the last pause; 0: none
	resumeAt int64 // the end of the pause; 0: none
	settings *fsmpb.QueueSettings
	// rateTime is the state of the queue's token bucket. It is the time at which the most recently
	// consumed token was earned.
	rateTime        int64
	keyRateTimes    map[string]int64 // like rateTime, for the rate limit of each concurrency key
	hold            Hold             // the latest hold of the queue, which may have ended
	keyHolds        map[string]int64 // the end of the latest hold of each concurrency key
	reportedKeyHold Hold             // the one series of key holds that the queue reports
	// turns holds the state of fair sharing among concurrency keys, for each priority.
	turns map[int32]*fairShareState

	idleSince int64 // since when the queue has been unused; 0: it is in use
}

// ensureQueue returns a queue, and creates it on first use.
func (m *Machine) ensureQueue(name string) *queue {
	q := m.queues[name]
	if q == nil {
		q = &queue{name: name, settings: new(fsmpb.QueueSettings), keyRateTimes: make(map[string]int64), keyHolds: make(map[string]int64)}
		m.queues[name] = q
	}
	return q
}

// setQueue changes a queue's settings. It first clears the fields that the command unsets, and then
// applies those that it sets.
func (m *Machine) setQueue(c *fsmpb.SetQueue) Result {
	requireModelledFields(c.GetSettings().ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 22, 30, 40, 50, 51, 60, 61, 62, 63)
	settings := new(fsmpb.QueueSettings)
	if q := m.queues[c.GetQueue()]; q != nil {
		settings = proto.CloneOf(q.settings)
	}
	fields := settings.ProtoReflect()
	for _, n := range c.GetUnset() {
		if f := fields.Descriptor().Fields().ByNumber(protoreflect.FieldNumber(n)); f != nil {
			fields.Clear(f)
		}
	}
	if c.GetSettings() != nil {
		c.GetSettings().ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if f.IsMap() { // merge, so that other keys keep their values
				v.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
					fields.Mutable(f).Map().Set(key, v)
					return true
				})
				return true
			}
			fields.Set(f, v)
			return true
		})
	}
	if settings.GetShare() && settings.GetAgeing() > 0 {
		return Result{Outcome: "AGEING_SHARED"}
	}
	if settings.GetOrdered() != unordered && pickOption(nil, settings.MaxRunningPerKey, 1) != 1 {
		return Result{Outcome: "ORDERED_PER_KEY"}
	}
	q := m.ensureQueue(c.GetQueue())
	if settings.GetOrdered() != q.settings.GetOrdered() {
		m.resetOrderHistory(q.name)
	}
	if c.Paused != nil {
		m.setPaused(q, c.GetPaused(), c.GetResumeAt())
	}
	m.changeKeyRate(q, settings.GetRatePerKey())
	if c.Settings != nil || len(c.GetUnset()) > 0 {
		m.reconfigureTurns(q, settings.GetShare())
	}
	oldSettings := q.settings
	q.settings = settings
	// A new grace period also applies to the attempts that are already stopping.
	for _, t := range slices.Clone(m.live) {
		if change := stopGraceUnder(settings, t) - stopGraceUnder(oldSettings, t); change != 0 && t.Queue == q.name && t.State == Stopping && t.broadcast == nil {
			m.touch(t)
			t.Deadline += change
		}
	}
	return Result{Outcome: "ACCEPTED"}
}

// runningCounts counts the running tasks by queue, and by queue and concurrency key. A stopping
// task still counts (S9).
type runningCounts map[[2]string]int

func (m *Machine) countRunning() runningCounts {
	u := make(runningCounts)
	for _, t := range m.live {
		if t.isHeld() && t.Of == 0 {
			u[[2]string{t.Queue}]++
			if t.Key != "" {
				u[[2]string{t.Queue, t.Key}]++
			}
		}
	}
	return u
}

// hasCapacity reports whether the queue's concurrency limits allow one more task with the given key
// to run.
func (u runningCounts) hasCapacity(m *Machine, q *queue, key string) bool {
	if q.settings.MaxRunning != nil && u[[2]string{q.name}] >= int(q.settings.GetMaxRunning()) {
		return false
	}
	return key == "" || u[[2]string{q.name, key}] < m.keyLimit(q, key)
}

var keyWithLimit = regexp.MustCompile(`^limit=0*([1-9][0-9]*):`)

// keyLimit returns how many tasks with a concurrency key may run. From feature level 4 on, a key
// such as "limit=8:name" overrides the default. Such a key cannot exceed a limit that the queue
// sets, and has no effect in an ordered queue.
func (m *Machine) keyLimit(q *queue, key string) int {
	queueLimit := int(pickOption(nil, q.settings.MaxRunningPerKey, 1))
	if own := q.settings.GetKeyLimits()[key]; own > 0 && q.settings.GetOrdered() == unordered {
		return int(own)
	}
	found := keyWithLimit.FindStringSubmatch(key)
	if m.level < 4 || found == nil || q.settings.GetOrdered() != unordered {
		return queueLimit
	}
	own, err := strconv.ParseInt(found[1], 10, 32)
	if err != nil || (q.settings.MaxRunningPerKey != nil && int(own) > queueLimit) {
		return queueLimit
	}
	return int(own)
}

// allowRate reports whether the queue's rate limit allows an attempt to start now. If so, and take
// is set, it consumes a rate token.
func (m *Machine) allowRate(q *queue, take bool) bool {
	next, ok := m.nextRateTime(q.settings.GetRate(), q.rateTime)
	if ok && take {
		q.rateTime = next
	}
	return ok
}

// allowKeyRate reports whether the rate limit and the hold of a concurrency key allow an attempt to
// start now. If so, and take is set, it consumes a rate token.
func (m *Machine) allowKeyRate(q *queue, key string, take bool) bool {
	if key == "" {
		return true
	}
	if m.isKeyHeld(q, key) {
		return false
	}
	next, ok := m.nextRateTime(q.settings.GetRatePerKey(), q.keyRateTimes[key])
	if ok && take {
		q.keyRateTimes[key] = next
	}
	return ok
}

// nextRateTime returns when the next rate token is earned, given that the previous one was earned
// at the time at. ok reports whether the token is available now.
func (m *Machine) nextRateTime(rate *fsmpb.RateLimit, at int64) (next int64, ok bool) {
	if rate == nil {
		return 0, true
	}
	interval := tokenInterval(rate)
	next = max(at, m.now-interval*int64(rate.GetBurst())) + interval
	return next, next <= m.now
}

// tokenInterval returns the time in which a rate limit earns one token.
func tokenInterval(rate *fsmpb.RateLimit) int64 { return rate.GetPeriod() / int64(rate.GetTokens()) }
