package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	keepRemovedToken = 30 * 24 * hour
	maxTokens        = 4096
)

// Token is what its holder may do; see docs/operate/security.md.
type Token struct {
	Number, Revision uint64
	May              []string // ROLE or ROLE:QUEUE,…
	Lines            int      // that are taken
	Rate             uint32   // tasks a second that its holders may submit; 0: any number

	Issuer, Subject string   // that it is bound to; "": none
	Pattern         bool     // the subject has wildcards
	Claims          []string // of a person, sorted
	Addresses       []string // of a person
	LoginAt         int64    // a person's last login; 0: it is not a person's

	set       *fsmpb.SetToken
	keepUntil int64
}

// roles lists what includes a role.
var roles = map[string][]string{
	"watch": {"watch", "read", "operate", "admin"}, "operate": {"operate", "admin"}, "submit": {"submit", "command", "admin"}, "work": {"work", "admin"},
	"read":    {"read", "operate", "admin"},
	"command": {"command", "admin"},
	"signal":  {"signal", "admin"},
	"backup":  {"backup", "admin"},
}

// may reports whether a token has a right in a queue. Who has none has the cluster key, and may do
// everything.
func (t *Token) may(role, queue string) bool {
	return t == nil || slices.ContainsFunc(t.May, func(grant string) bool {
		name, queues, limited := strings.Cut(grant, ":")
		return slices.Contains(roles[role], name) && (!limited || slices.ContainsFunc(strings.Split(queues, ","), func(q string) bool {
			start, open := strings.CutSuffix(q, "*")
			return q == queue || open && strings.HasPrefix(queue, start)
		}))
	})
}

func (t *Token) number() uint64 {
	if t == nil {
		return 0
	}
	return t.Number
}

// numbered returns the token of a number, nil if it is gone or 0.
func (m *Machine) numbered(n uint64) *Token {
	for _, t := range m.tokens {
		if t.Number == n {
			return t
		}
	}
	return nil
}

// identify finds the caller of a command. It returns false if the table does not have his token as
// it was when his rights were looked up; revision 0 stands for any.
func (m *Machine) identify(c *fsmpb.Command) bool {
	m.caller = m.numbered(c.GetToken())
	return c.GetToken() == 0 || m.caller != nil && (c.GetTokenRevision() == 0 || c.GetTokenRevision() == m.caller.Revision)
}

// foreign reports whether a worker belongs to another token than the caller's: it does while the
// table knows both.
func (m *Machine) foreign(worker string) bool {
	w := m.workers[worker]
	return m.caller != nil && w != nil && w.Token != m.caller.Number && m.numbered(w.Token) != nil
}

// works reports whether the token of a session's worker may work on a queue.
func (m *Machine) works(s *session, queue string) bool {
	n := m.workers[s.worker].Token
	return n == 0 || m.numbered(n) != nil && m.numbered(n).may("work", queue)
}

// mayReceive reports whether permissions let a session run a broadcast. At level 4, one that a token
// has submitted is only for workers of its queue, and of the queues where that token could submit the task.
func (m *Machine) mayReceive(s *session, t *Task) bool {
	allowed := m.level < 4 || t.Maker == 0
	role := submitRole(t.Kind)
	for _, q := range s.queues {
		if sender := m.numbered(t.Maker); q.GetQueue() == t.Queue || sender != nil && sender.may(role, q.GetQueue()) {
			allowed = true
		}
	}
	return allowed && m.works(s, t.Queue)
}

func submitRole(kind string) string {
	if kind == "command" {
		return "command"
	}
	return "submit"
}

// guarded reports whether the caller cannot replace or delete a schedule: at level 4 that takes the
// token that has set it, or the role operate in its queue.
func (m *Machine) guarded(s *Schedule) bool {
	queue := cmp.Or(s.set.GetTask().GetQueue(), "default")
	return m.level >= 4 && m.caller != nil && m.caller.Number != s.Maker && !m.caller.may("operate", queue)
}

// hidden reports whether the caller may not learn of a task: he has neither made nor replaced it, and
// may not watch its queue. The queue of one without a record is no longer known.
func (m *Machine) hidden(id, maker uint64) bool {
	switch t := m.tasks[id]; {
	case m.caller == nil || m.caller.Number == maker || t != nil && m.caller.Number == t.Maker:
		return false
	case t == nil:
		return !slices.ContainsFunc(m.caller.May, func(grant string) bool { return slices.Contains(roles["watch"], grant) })
	default:
		return !m.caller.may("watch", t.Queue)
	}
}

// SameRoles reports whether two lists of ROLE or ROLE:QUEUE,… name the same roles in the same queues.
func SameRoles(a, b []string) bool { return slices.Equal(a, b) || slices.Equal(grants(a), grants(b)) }

// grants returns one role and queue each, in order. A role in all queues names no others.
func grants(may []string) (all []string) {
	for _, g := range may {
		name, queues, _ := strings.Cut(g, ":")
		if slices.Contains(may, name) {
			queues = "*"
		}
		for q := range strings.SplitSeq(queues, ",") {
			all = append(all, name+":"+q)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// lines names the lines of a token, with their ends.
func lines(c *fsmpb.SetToken) (all []string) {
	for _, s := range c.GetSecrets() {
		all = append(all, fmt.Sprintf("%x %d", s.GetId(), s.GetExpires()))
	}
	return all
}

func (m *Machine) setToken(c *fsmpb.SetToken) Result {
	old := m.tokens[c.GetName()]
	if old.person() {
		c = proto.CloneOf(c)
		c.Secrets, c.Rights = old.set.GetSecrets(), old.May
	}
	switch {
	case old != nil && (old.Issuer != c.GetIssuer() || old.Subject != c.GetSubject() || old.Pattern != c.GetPattern()):
		return Result{Outcome: "TOKEN_EXISTS"}
	case old != nil && SameRoles(c.GetRights(), old.May) && slices.Equal(lines(c), lines(old.set)) && c.GetExpires() == old.set.GetExpires() && c.GetRate() == old.Rate:
		return Result{Outcome: "DUPLICATE"}
	case old == nil && c.GetRevision() > 0:
		return Result{Outcome: "NO_TOKEN"}
	case old != nil && old.Revision != c.GetRevision(), m.lineTaken(c), old == nil && m.tokenOf(c.GetIssuer(), c.GetSubject(), c.GetPattern()) != nil:
		return Result{Outcome: "TOKEN_EXISTS"}
	case c.GetIssuer() != "" && m.issuers[c.GetIssuer()] == nil:
		return Result{Outcome: "NO_ISSUER"}
	case old == nil && !m.roomForToken():
		return Result{Outcome: "TOKENS_FULL"}
	}
	next := &Token{Revision: c.GetRevision() + 1, May: c.GetRights(), Lines: len(c.GetSecrets()), Rate: c.GetRate(), set: c}
	next.Issuer, next.Subject, next.Pattern = c.GetIssuer(), c.GetSubject(), c.GetPattern()
	if old == nil {
		m.lastToken++
		next.Number = m.lastToken
	} else {
		next.Number, next.Claims, next.LoginAt, next.keepUntil = old.Number, old.Claims, old.LoginAt, old.keepUntil
		next.Addresses = old.Addresses
		m.endLines(old.set, func(s *fsmpb.TokenSecret) bool { return !hasLine(c, s) })
	}
	m.tokens[c.GetName()] = next
	m.endRightless(next.Number)
	return Result{Outcome: "ACCEPTED"}
}

func hasLine(c *fsmpb.SetToken, s *fsmpb.TokenSecret) bool {
	return slices.ContainsFunc(c.GetSecrets(), func(o *fsmpb.TokenSecret) bool { return string(o.GetId()) == string(s.GetId()) })
}

// lineTaken reports whether a line of a token is another's, or has ended before.
func (m *Machine) lineTaken(c *fsmpb.SetToken) bool {
	for _, s := range c.GetSecrets() {
		if _, ended := m.endedLines[string(s.GetId())]; ended {
			return true
		}
		for name, t := range m.tokens {
			if name != c.GetName() && hasLine(t.set, s) {
				return true
			}
		}
	}
	return false
}

// endLines remembers which lines have ended.
func (m *Machine) endLines(c *fsmpb.SetToken, which func(*fsmpb.TokenSecret) bool) {
	for _, s := range c.GetSecrets() {
		if which(s) {
			m.endedLines[string(s.GetId())] = m.now
		}
	}
}

func (m *Machine) removeToken(c *fsmpb.RemoveToken) Result {
	t := m.tokens[c.GetName()]
	if t == nil {
		return Result{Outcome: "NO_TOKEN"}
	}
	m.stopSchedules(t.Number, c.GetPauseSchedules())
	m.dropToken(c.GetName())
	return Result{Outcome: "ACCEPTED"}
}

// stopSchedules pauses schedules of a token that is about to end. Its end never lifts a prohibition.
func (m *Machine) stopSchedules(token uint64, all bool) {
	for _, name := range m.Schedules() {
		if s := m.schedules[name]; s.Maker == token && !s.Paused && (all || m.forbidden(s)) {
			s.set.Paused = true
			m.begin(s)
		}
	}
}

func (m *Machine) dropToken(name string) {
	t := m.tokens[name]
	m.endLines(t.set, func(*fsmpb.TokenSecret) bool { return true })
	delete(m.tokens, name)
	m.endRightless(t.Number)
}

// endRightless ends the sessions of a token that may no longer work on each of their queues, or
// where they have tasks, as if an operator had closed them: no crash is counted, and no fence is
// worth anything afterwards.
func (m *Machine) endRightless(token uint64) {
	for id := range m.lastSession {
		s := m.sessions[id+1]
		if s == nil || m.workers[s.worker].Token != token {
			continue
		}
		if slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool { return !m.works(s, q.GetQueue()) }) ||
			slices.ContainsFunc(m.holding(s), func(t *Task) bool { return !m.works(s, t.Queue) }) {
			m.end(s.id, "revoked")
		}
	}
}

// expireTokens ends tokens and lines whose time has passed, and forgets those that ended long ago.
func (m *Machine) expireTokens() {
	over := func(at int64) bool { return at != 0 && at <= m.now }
	for _, name := range m.Tokens() {
		t := m.tokens[name]
		var left []*fsmpb.TokenSecret
		for _, s := range t.set.GetSecrets() {
			if !over(s.GetExpires()) {
				left = append(left, s)
			}
		}
		switch {
		case t.person():
			m.expirePerson(t, left)
		case over(t.set.GetExpires()), len(left) == 0 && t.Lines > 0:
			m.stopSchedules(t.Number, false)
			m.dropToken(name)
		case len(left) < t.Lines:
			m.endLines(t.set, func(s *fsmpb.TokenSecret) bool { return over(s.GetExpires()) })
			t.set.Secrets = left
			t.Lines, t.Revision = len(left), t.Revision+1
		}
	}
	for line, at := range m.endedLines {
		if at+keepRemovedToken <= m.now {
			delete(m.endedLines, line)
		}
	}
}
