package fsm

import (
	"math"
	"math/bits"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// The rate limit of a queue is a token bucket on the table's clock, stored as one time (GCRA).
// rateAt is when all tokens taken so far are earned, each after the one before. A task may start
// while rateAt is at most burst−1 tokens ahead of now.

// rate is a rate limit in a form that is fast to use; every is 0 if there is none.
type rate struct {
	every int64 // time that earns one token, rounded up so that there are never too many
	ahead int64 // what burst−1 tokens earn
}

func rateOf(r *fsmpb.RateLimit) rate {
	if r == nil {
		return rate{}
	}
	tokens, period := int64(max(r.GetTokens(), 1)), max(r.GetPeriod(), 1)
	every := (period-1)/tokens + 1
	return rate{every: every, ahead: times(every, int64(max(r.GetBurst(), 1))-1)}
}

// tokens returns how many tasks may start now by a queue's rate limit.
func (m *Machine) tokens(q *queueState) int {
	left := base.AddTime(m.now, q.rate.ahead) - max(q.rec.rateAt, m.now)
	if left < 0 {
		return 0
	}
	return int(min(left/q.rate.every+1, math.MaxInt32))
}

// takeToken takes a token for a start. When the bucket is empty, a tick announces the next token:
// without it, nothing else might make the leader look at the queue again.
func (m *Machine) takeToken(q *queueState) {
	rec := m.editQueue(q)
	rec.rateAt = base.AddTime(max(rec.rateAt, m.now), q.rate.every)
	m.setTokenDue(q)
}

// setTokenDue updates when a tick must announce the queue's next token.
func (m *Machine) setTokenDue(q *queueState) {
	dry := int64(0)
	if q.rate.every != 0 && m.tokens(q) == 0 {
		dry = q.rec.rateAt - q.rate.ahead
	}
	if dry != q.rec.rateDry {
		m.setNameDue(dueToken, q.rec.name, q.rec.rateDry, dry)
		m.editQueue(q).rateDry = dry
	}
}

// announceToken emits the event that a queue has a token again.
func (m *Machine) announceToken(q *queueState) {
	m.budget--
	m.setNameDue(dueToken, q.rec.name, q.rec.rateDry, 0)
	m.editQueue(q).rateDry = 0
	m.emit(Event{Kind: QueueOpened, Name: q.rec.name})
}

// changeRate applies a new limit. However far ahead the old one was, the bucket is at worst empty.
func (m *Machine) changeRate(q *queueState, r rate) {
	if r == q.rate {
		return
	}
	q.rate = r
	if r.every != 0 {
		m.editQueue(q).rateAt = min(q.rec.rateAt, base.AddTime(base.AddTime(m.now, r.ahead), r.every))
	}
	m.setTokenDue(q)
}

// times multiplies two numbers ≥ 0 and stays within int64.
func times(a, b int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi != 0 || lo > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(lo)
}
