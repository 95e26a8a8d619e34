package fsm

import (
	"math"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// KindLimit is a limit that a session announces for one kind of task. See kind_limit.go.
type KindLimit struct {
	Kind       string
	MaxRunning uint32 // 0 means no concurrency limit
	// The rate limit allows Tokens starts in each Period, and Burst together. Tokens is 0 if there is none.
	Tokens, Burst uint32
	Period        int64
}

// Rate returns the rate limit, or nil.
func (l KindLimit) Rate() *fsmpb.RateLimit {
	if l.Tokens == 0 {
		return nil
	}
	return &fsmpb.RateLimit{Tokens: l.Tokens, Period: l.Period, Burst: l.Burst}
}

// ToProto returns the limit in the form of the log.
func (l KindLimit) ToProto() *fsmpb.KindLimit {
	return &fsmpb.KindLimit{Kind: l.Kind, MaxRunning: l.MaxRunning, Rate: l.Rate()}
}

// KindLimitsFromProto returns limits as a Session stores them: sorted by kind, with only the first
// limit of each kind, and without those that lack a kind.
func KindLimitsFromProto(in []*fsmpb.KindLimit) (out []KindLimit) {
	for _, l := range in {
		limit := KindLimit{Kind: l.GetKind(), MaxRunning: l.GetMaxRunning()}
		if r := l.GetRate(); r != nil {
			limit.Tokens = max(r.GetTokens(), 1)
			limit.Burst = max(r.GetBurst(), 1)
			limit.Period = max(r.GetPeriod(), 1)
		}
		if limit.Kind != "" {
			out = append(out, limit)
		}
	}
	slices.SortStableFunc(out, func(a, b KindLimit) int { return strings.Compare(a.Kind, b.Kind) })
	return slices.CompactFunc(out, func(a, b KindLimit) bool { return a.Kind == b.Kind })
}

// stricter returns a limit that is as strict as l and as other in each respect.
func (l KindLimit) stricter(other KindLimit) KindLimit {
	if l.MaxRunning == 0 || (other.MaxRunning != 0 && other.MaxRunning < l.MaxRunning) {
		l.MaxRunning = other.MaxRunning
	}
	switch {
	case other.Tokens == 0:
	case l.Tokens == 0:
		other.MaxRunning = l.MaxRunning
		return other
	default:
		l.Burst = min(l.Burst, other.Burst)
		own, others := newTokenRate(l.Rate()).timePerToken, newTokenRate(other.Rate()).timePerToken
		// The period breaks a tie, so that the result does not depend on the order of the limits.
		if others > own || (others == own && other.Period < l.Period) {
			l.Tokens, l.Period = other.Tokens, other.Period
		}
	}
	return l
}

// limitDefinition is a limit with the number of the token whose sessions announce it.
type limitDefinition struct {
	KindLimit
	token uint64
}

// limitAnnouncement is a limit with the queues of the sessions that announce it. The workers of one
// deployment make equal announcements.
type limitAnnouncement struct {
	limitDefinition
	joinedQueues string // sorted, and joined with nameSeparator
}

// nameSeparator occurs in no queue's name.
const nameSeparator = "\x00"

func (a limitAnnouncement) queues() []string { return strings.Split(a.joinedQueues, nameSeparator) }

// announcementsOf returns the announcements of a session, or none if it has closed.
func announcementsOf(state *sessionState) (all []limitAnnouncement) {
	s := &state.rec.Session
	if len(s.Limits) == 0 || len(s.Queues) == 0 || s.Ending != CauseNone {
		return nil
	}
	queues := make([]string, len(s.Queues))
	for i, q := range s.Queues {
		queues[i] = q.Queue
	}
	slices.Sort(queues)
	joined := strings.Join(queues, nameSeparator)
	for _, limit := range s.Limits {
		all = append(all, limitAnnouncement{limitDefinition{limit, state.token}, joined})
	}
	return all
}

// kindLimiter enforces the limits of one kind in a set of queues.
type kindLimiter struct {
	KindLimit                         // the strictest of the announcements
	announcements []limitAnnouncement // in no particular order
	queues        []string            // sorted
	// rate has the longest interval and the shortest burst window of the announcements, so it respects
	// each of them. maxDebt is how far ahead fullAt can be while all their buckets are at worst empty.
	rate         tokenRate
	maxDebt      int64
	runningCount int   // the kind's RUNNING and STOPPING tasks, without the targets of broadcasts
	fullAt       int64 // the latest time in kindLimitTable.fullAtByScope for the limiter's queues
	nextTokenAt  int64 // the limiter's key in kindLimitTable.emptyLimiters, or 0
}

// allowedStarts returns how many tasks the limiter allows to start. A nil limiter allows any number.
func (l *kindLimiter) allowedStarts(now int64) int {
	if l == nil {
		return math.MaxInt
	}
	allowed := math.MaxInt
	if l.MaxRunning != 0 {
		allowed = max(int(l.MaxRunning)-l.runningCount, 0)
	}
	if l.Tokens != 0 {
		allowed = min(allowed, l.rate.availableTokens(l.fullAt, now))
	}
	return allowed
}

func (l *kindLimiter) isAtConcurrencyLimit() bool {
	return l != nil && l.MaxRunning != 0 && l.runningCount >= int(l.MaxRunning)
}

// holdReason returns the reason why the limiter lets no task start, or NotHeld.
func (l *kindLimiter) holdReason(now int64) HoldReason {
	switch {
	case l.isAtConcurrencyLimit():
		return HeldByKindConcurrency
	case l.allowedStarts(now) == 0:
		return HeldByKindRate
	}
	return NotHeld
}

// groupIntoLimiters returns a limiter for each group of announcements that are connected by a shared
// definition, or kind and queue, in no particular order. It sets neither their counts nor their times.
func groupIntoLimiters(announcements []limitAnnouncement) (limiters []*kindLimiter) {
	indexesByScope := make(map[KeyScope][]int)
	indexesByDefinition := make(map[limitDefinition][]int)
	for i, a := range announcements {
		indexesByDefinition[a.limitDefinition] = append(indexesByDefinition[a.limitDefinition], i)
		for _, queue := range a.queues() {
			scope := KeyScope{Queue: queue, Kind: a.Kind}
			indexesByScope[scope] = append(indexesByScope[scope], i)
		}
	}
	isGrouped := make([]bool, len(announcements))
	for first := range announcements {
		l := &kindLimiter{KindLimit: announcements[first].KindLimit}
		for pending := []int{first}; len(pending) > 0; pending = pending[1:] {
			if isGrouped[pending[0]] {
				continue
			}
			isGrouped[pending[0]] = true
			a := announcements[pending[0]]
			l.KindLimit = l.stricter(a.KindLimit)
			l.announcements = append(l.announcements, a)
			pending = append(pending, indexesByDefinition[a.limitDefinition]...)
			delete(indexesByDefinition, a.limitDefinition)
			for _, queue := range a.queues() {
				scope := KeyScope{Queue: queue, Kind: a.Kind}
				if connected, isNew := indexesByScope[scope]; isNew {
					l.queues = append(l.queues, queue)
					pending = append(pending, connected...)
					delete(indexesByScope, scope)
				}
			}
		}
		if len(l.announcements) > 0 {
			slices.Sort(l.queues)
			l.mergeRates()
			limiters = append(limiters, l)
		}
	}
	return limiters
}

// mergeRates derives rate and maxDebt from the announcements.
func (l *kindLimiter) mergeRates() {
	l.rate = newTokenRate(l.Rate())
	for _, a := range l.announcements {
		if r := newTokenRate(a.Rate()); a.Tokens != 0 {
			l.rate.burstWindow = min(l.rate.burstWindow, r.burstWindow)
			l.maxDebt = max(l.maxDebt, base.AddTime(r.burstWindow, l.rate.timePerToken))
		}
	}
}

// kindLimitTable holds the limits that sessions announce for their kinds.
type kindLimitTable struct {
	// fullAtByScope holds the token buckets that are not full, by scopeKey. A start is recorded under
	// the queue of its task. The buckets outlast the sessions, so that restarting the workers does not
	// refill them.
	fullAtByScope ordered.Map[string, int64]

	// The remaining fields are indexes, which snapshots omit.
	refillingBuckets    ordered.Set[keyDeadline] // fullAtByScope by time; the key is a kind
	sessionCounts       map[limitAnnouncement]int
	limitersByQueue     map[string]map[string]*kindLimiter // by queue and kind; no inner map is empty
	limiterByDefinition map[limitDefinition]*kindLimiter
	emptyLimiters       ordered.Set[keyDeadline] // by the time of their next token, their first queue and their kind
}

func newKindLimitTable() kindLimitTable {
	return kindLimitTable{
		fullAtByScope:       ordered.NewMap[string, int64](),
		refillingBuckets:    newKeyDeadlineSet(),
		sessionCounts:       make(map[limitAnnouncement]int),
		limitersByQueue:     make(map[string]map[string]*kindLimiter),
		limiterByDefinition: make(map[limitDefinition]*kindLimiter),
		emptyLimiters:       newKeyDeadlineSet(),
	}
}

func scopeKey(queue, kind string) string { return queue + nameSeparator + kind }

// setBucket sets when the bucket of a queue and kind is full again. A time of 0 drops the bucket.
func (x *kindLimitTable) setBucket(queue, kind string, fullAt int64) {
	key := scopeKey(queue, kind)
	if old, had := x.fullAtByScope.Delete(key); had {
		x.refillingBuckets.Delete(keyDeadline{old, queue, kind})
	}
	if fullAt != 0 {
		x.fullAtByScope.Set(key, fullAt)
		x.refillingBuckets.Set(keyDeadline{fullAt, queue, kind})
	}
}

// setNextTokenAt sets when an entry must announce a limiter's next token. A time of 0 means never.
func (x *kindLimitTable) setNextTokenAt(l *kindLimiter, at int64) {
	if l.nextTokenAt != 0 {
		x.emptyLimiters.Delete(keyDeadline{l.nextTokenAt, l.queues[0], l.Kind})
	}
	if at != 0 {
		x.emptyLimiters.Set(keyDeadline{at, l.queues[0], l.Kind})
	}
	l.nextTokenAt = at
}

// awaitNextToken schedules the announcement of a limiter's next token, if it has none now.
func (x *kindLimitTable) awaitNextToken(l *kindLimiter, now int64) {
	if l.Tokens != 0 && l.rate.availableTokens(l.fullAt, now) == 0 {
		x.setNextTokenAt(l, l.fullAt-l.rate.burstWindow)
	}
}

// nextDeadline returns when the next limiter gets a token, or 0.
func (x *kindLimitTable) nextDeadline() int64 {
	next, _ := x.emptyLimiters.Min()
	return next.at
}

func (x *kindLimitTable) addToHash(h base.Hash) base.Hash {
	if latest, found := x.refillingBuckets.Max(); found {
		return h.Word(uint64(x.fullAtByScope.Len())).Word(uint64(latest.at))
	}
	return h
}

// kindLimitSnapshot is the kindLimitTable's part of a Snapshot.
type kindLimitSnapshot struct{ fullAtByScope ordered.Map[string, int64] }

// snapshot returns a copy of the replicated fields in constant time.
func (x *kindLimitTable) snapshot() kindLimitSnapshot {
	return kindLimitSnapshot{ordered.Copy(x.fullAtByScope)}
}

func (s kindLimitSnapshot) addToMeta(meta *fsmpb.Meta) {
	for key, fullAt := range s.fullAtByScope.Scan {
		queue, kind, _ := strings.Cut(key, nameSeparator)
		meta.KindBuckets = append(meta.KindBuckets, &fsmpb.KindBucketRecord{Queue: queue, Kind: kind, FullAt: fullAt})
	}
}

func (x *kindLimitTable) loadMeta(meta *fsmpb.Meta) {
	for _, b := range meta.KindBuckets {
		x.setBucket(b.Queue, b.Kind, b.FullAt)
	}
}
