package model

import (
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

type queue struct {
	name         string
	paused       bool
	settings     *fsmpb.QueueSettings
	rateTime     int64               // when the rate limit's tokens that were taken are earned
	keyRateTimes map[string]int64    // the same for the rate limit per concurrency key
	turns        map[int32]*keyTurns // by priority

	idleSince int64 // nothing has used it since; 0: something does
}

// ensureQueue returns a queue, made on first use.
func (m *Machine) ensureQueue(name string) *queue {
	q := m.queues[name]
	if q == nil {
		q = &queue{name: name, settings: new(fsmpb.QueueSettings)}
		m.queues[name] = q
	}
	return q
}

// setQueue changes what the command names: what it unsets first, then what it sets.
func (m *Machine) setQueue(c *fsmpb.SetQueue) Result {
	requireModelledFields(c.GetSettings().ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 22, 30, 40, 50, 51, 60, 61, 62)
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
			if f.IsMap() { // keys that are not named keep what they have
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
		q.paused = c.GetPaused()
	}
	if c.Settings != nil || len(c.GetUnset()) > 0 {
		m.reconfigureTurns(q, settings.GetShare())
	}
	q.settings = settings
	return Result{Outcome: "ACCEPTED"}
}

// runningCounts counts what runs: by queue, and by queue and concurrency key. What is
// stopping still has its place (S9).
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

// hasCapacity reports whether the queue's own limits let one more task of a concurrency
// key run.
func (u runningCounts) hasCapacity(m *Machine, q *queue, key string) bool {
	if q.settings.MaxRunning != nil && u[[2]string{q.name}] >= int(q.settings.GetMaxRunning()) {
		return false
	}
	return key == "" || u[[2]string{q.name, key}] < m.keyLimit(q, key)
}

var keyWithLimit = regexp.MustCompile(`^limit=0*([1-9][0-9]*):`)

// keyLimit is how many tasks of a concurrency key may run. From level 4 on, a key such as
// "limit=8:name" replaces the default, but neither a limit that the queue sets nor that of an ordered queue.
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
	if err != nil || q.settings.MaxRunningPerKey != nil && int(own) > queueLimit {
		return queueLimit
	}
	return int(own)
}

// allowRate reports whether the queue's rate limit lets an attempt start now, and
// takes what that costs if take is set.
func (m *Machine) allowRate(q *queue, take bool) bool {
	next, ok := m.nextRateTime(q.settings.GetRate(), q.rateTime)
	if ok && take {
		q.rateTime = next
	}
	return ok
}

// allowKeyRate is the same for the rate limit of a concurrency key.
func (m *Machine) allowKeyRate(q *queue, key string, take bool) bool {
	if key == "" {
		return true
	}
	next, ok := m.nextRateTime(q.settings.GetRatePerKey(), q.keyRateTimes[key])
	if ok && take {
		if q.keyRateTimes == nil {
			q.keyRateTimes = make(map[string]int64)
		}
		q.keyRateTimes[key] = next
	}
	return ok
}

// nextRateTime returns when one token more is earned than those that were at a time, and whether it may be
// taken now.
func (m *Machine) nextRateTime(rate *fsmpb.RateLimit, at int64) (next int64, ok bool) {
	if rate == nil {
		return 0, true
	}
	interval := rate.GetPeriod() / int64(rate.GetTokens())
	next = max(at, m.now-interval*int64(rate.GetBurst())) + interval
	return next, next <= m.now
}
