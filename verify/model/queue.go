package model

import (
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

type queue struct {
	name   string
	paused bool
	set    *fsmpb.QueueSettings
	earned int64               // when the rate limit's tokens that were taken are earned
	keys   map[string]int64    // the same for the rate limit per concurrency key
	turns  map[int32]*keyTurns // by priority

	idleSince int64 // nothing has used it since; 0: something does
}

// queue returns a queue, made on first use.
func (m *Machine) queue(name string) *queue {
	q := m.queues[name]
	if q == nil {
		q = &queue{name: name, set: new(fsmpb.QueueSettings)}
		m.queues[name] = q
	}
	return q
}

// setQueue changes what the command names: what it unsets first, then what it sets.
func (m *Machine) setQueue(c *fsmpb.SetQueue) Result {
	knownFields(c.GetSettings().ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 22, 30, 40, 50, 51, 60, 61, 62)
	set := new(fsmpb.QueueSettings)
	if q := m.queues[c.GetQueue()]; q != nil {
		set = proto.CloneOf(q.set)
	}
	fields := set.ProtoReflect()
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
	if set.GetShare() && set.GetAgeing() > 0 {
		return Result{Outcome: "AGEING_SHARED"}
	}
	if set.GetOrdered() != unordered && pick(nil, set.MaxRunningPerKey, 1) != 1 {
		return Result{Outcome: "ORDERED_PER_KEY"}
	}
	q := m.queue(c.GetQueue())
	if set.GetOrdered() != q.set.GetOrdered() {
		m.forgetTurns(q.name)
	}
	if c.Paused != nil {
		q.paused = c.GetPaused()
	}
	if c.Settings != nil || len(c.GetUnset()) > 0 {
		m.changeTurns(q, set.GetShare())
	}
	q.set = set
	return Result{Outcome: "ACCEPTED"}
}

// usage counts what runs: by queue, and by queue and concurrency key. What is
// stopping still has its place (S9).
type usage map[[2]string]int

func (m *Machine) usage() usage {
	u := make(usage)
	for _, t := range m.live {
		if t.held() && t.Of == 0 {
			u[[2]string{t.Queue}]++
			if t.Key != "" {
				u[[2]string{t.Queue, t.Key}]++
			}
		}
	}
	return u
}

// room reports whether the queue's own limits let one more task of a concurrency
// key run.
func (u usage) room(m *Machine, q *queue, key string) bool {
	if q.set.MaxRunning != nil && u[[2]string{q.name}] >= int(q.set.GetMaxRunning()) {
		return false
	}
	return key == "" || u[[2]string{q.name, key}] < m.keyLimit(q, key)
}

var keyWithLimit = regexp.MustCompile(`^limit=0*([1-9][0-9]*):`)

// keyLimit is how many tasks of a concurrency key may run. From level 4 on, a key such as
// "limit=8:name" replaces the default, but neither a limit that the queue sets nor that of an ordered queue.
func (m *Machine) keyLimit(q *queue, key string) int {
	ofQueue := int(pick(nil, q.set.MaxRunningPerKey, 1))
	if own := q.set.GetKeyLimits()[key]; own > 0 && q.set.GetOrdered() == unordered {
		return int(own)
	}
	found := keyWithLimit.FindStringSubmatch(key)
	if m.level < 4 || found == nil || q.set.GetOrdered() != unordered {
		return ofQueue
	}
	own, err := strconv.ParseInt(found[1], 10, 32)
	if err != nil || q.set.MaxRunningPerKey != nil && int(own) > ofQueue {
		return ofQueue
	}
	return int(own)
}

// token reports whether the queue's rate limit lets an attempt start now, and
// takes what that costs if take is set.
func (m *Machine) token(q *queue, take bool) bool {
	next, ok := m.earned(q.set.GetRate(), q.earned)
	if ok && take {
		q.earned = next
	}
	return ok
}

// keyToken is the same for the rate limit of a concurrency key.
func (m *Machine) keyToken(q *queue, key string, take bool) bool {
	if key == "" {
		return true
	}
	next, ok := m.earned(q.set.GetRatePerKey(), q.keys[key])
	if ok && take {
		if q.keys == nil {
			q.keys = make(map[string]int64)
		}
		q.keys[key] = next
	}
	return ok
}

// earned returns when one token more is earned than those that were at a time, and whether it may be
// taken now.
func (m *Machine) earned(rate *fsmpb.RateLimit, at int64) (next int64, ok bool) {
	if rate == nil {
		return 0, true
	}
	each := rate.GetPeriod() / int64(rate.GetTokens())
	next = max(at, m.now-each*int64(rate.GetBurst())) + each
	return next, next <= m.now
}
