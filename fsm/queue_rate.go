package fsm

import (
	"math"
	"math/bits"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// The rate limit of a queue is a token bucket on the state machine's clock. It is stored as a
// single time, as in the generic cell rate algorithm (GCRA). queueRecord.tokenBucketFullAt is the time at
// which all tokens taken so far have been replenished. A task may start while tokenBucketFullAt is at most
// burst−1 token intervals ahead of now.

// tokenRate is a rate limit in a form that is fast to use. timePerToken is 0 if there is no limit.
type tokenRate struct {
	// timePerToken is the time that the bucket takes to gain one token. It is rounded up, so that the
	// rate is never exceeded.
	timePerToken int64
	burstWindow  int64 // the time that the bucket takes to gain burst−1 tokens
}

func newTokenRate(r *fsmpb.RateLimit) tokenRate {
	if r == nil {
		return tokenRate{}
	}
	tokens, period := int64(max(r.GetTokens(), 1)), max(r.GetPeriod(), 1)
	interval := (period-1)/tokens + 1
	return tokenRate{timePerToken: interval, burstWindow: saturatingMul(interval, int64(max(r.GetBurst(), 1))-1)}
}

// availableRateTokens returns how many tasks a queue's rate limit allows to start now. The queue
// must have a rate limit.
func (m *Machine) availableRateTokens(q *queueState) int {
	return q.rate.availableTokens(q.rec.tokenBucketFullAt, m.now)
}

// availableTokens returns the tokens in a bucket that is full again at fullAt. r must be a limit.
func (r tokenRate) availableTokens(fullAt, now int64) int {
	credit := base.AddTime(now, r.burstWindow) - max(fullAt, now)
	if credit < 0 {
		return 0
	}
	return int(min(credit/r.timePerToken+1, math.MaxInt32))
}

// takeRateToken takes a token from the queue's bucket when a task starts. If that empties the
// bucket, it schedules a tick that emits QueueOpened when the next token is available. Without that
// event, the leader might not check the queue again.
func (m *Machine) takeRateToken(q *queueState) {
	rec := m.editQueue(q)
	rec.tokenBucketFullAt = base.AddTime(max(rec.tokenBucketFullAt, m.now), q.rate.timePerToken)
	m.updateRateTokenDue(q)
}

// updateRateTokenDue updates the time at which a tick must announce the queue's next token, which
// is not before the end of a handler's hold.
func (m *Machine) updateRateTokenDue(q *queueState) {
	nextTokenAt := int64(0)
	if q.rate.timePerToken != 0 && m.availableRateTokens(q) == 0 {
		nextTokenAt = q.rec.tokenBucketFullAt - q.rate.burstWindow
	}
	if m.isHeldByHandler(q) && !base.Mutated("L1") {
		nextTokenAt = max(nextTokenAt, q.rec.hold.Until)
	}
	if nextTokenAt != q.rec.nextTokenAt {
		m.setNamedDeadline(dueRateLimitRefill, q.rec.name, q.rec.nextTokenAt, nextTokenAt)
		m.editQueue(q).nextTokenAt = nextTokenAt
	}
}

// announceRateToken emits the event that a queue has a rate token again.
func (m *Machine) announceRateToken(q *queueState) {
	m.workBudget--
	m.setNamedDeadline(dueRateLimitRefill, q.rec.name, q.rec.nextTokenAt, 0)
	m.editQueue(q).nextTokenAt = 0
	m.emit(Event{Kind: QueueOpened, Name: q.rec.name})
}

// changeRate applies a new rate limit. The tokens taken under the old limit can leave the new
// bucket empty, but not overdrawn, so the next token is at most one new interval away.
func (m *Machine) changeRate(q *queueState, r tokenRate) {
	if r == q.rate {
		return
	}
	q.rate = r
	if r.timePerToken != 0 {
		m.editQueue(q).tokenBucketFullAt = min(q.rec.tokenBucketFullAt, m.emptyBucketFullAt(r))
	}
	m.updateRateTokenDue(q)
}

// emptyBucketFullAt returns when a token bucket that is empty now will be full. Without a rate limit,
// that is now.
func (m *Machine) emptyBucketFullAt(r tokenRate) int64 {
	return base.AddTime(base.AddTime(m.now, r.burstWindow), r.timePerToken)
}

// saturatingMul multiplies two non-negative numbers, and returns math.MaxInt64 on overflow.
func saturatingMul(a, b int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	if hi != 0 || lo > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(lo)
}
