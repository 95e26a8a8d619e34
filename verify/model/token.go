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
	retiredSecretRetention = 30 * 24 * hour
	maxTokens              = 4096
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

	spec        *fsmpb.SetToken
	retainUntil int64
}

// impliedBy lists what includes a role.
var impliedBy = map[string][]string{
	"watch": {"watch", "read", "operate", "admin"}, "operate": {"operate", "admin"}, "submit": {"submit", "command", "admin"}, "work": {"work", "admin"},
	"read":    {"read", "operate", "admin"},
	"command": {"command", "admin"},
	"signal":  {"signal", "admin"},
	"backup":  {"backup", "admin"},
}

// hasRole reports whether a token has a right in a queue. Who has none has the cluster key, and may do
// everything.
func (t *Token) hasRole(role, queue string) bool {
	return t == nil || slices.ContainsFunc(t.May, func(grant string) bool {
		name, queues, limited := strings.Cut(grant, ":")
		return slices.Contains(impliedBy[role], name) && (!limited || slices.ContainsFunc(strings.Split(queues, ","), func(q string) bool {
			prefix, isWildcard := strings.CutSuffix(q, "*")
			return q == queue || isWildcard && strings.HasPrefix(queue, prefix)
		}))
	})
}

func (t *Token) number() uint64 {
	if t == nil {
		return 0
	}
	return t.Number
}

// tokenByNumber returns the token of a number, nil if it is gone or 0.
func (m *Machine) tokenByNumber(n uint64) *Token {
	for _, t := range m.tokens {
		if t.Number == n {
			return t
		}
	}
	return nil
}

// identifyCaller finds the caller of a command. It returns false if the table does not have his token as
// it was when his rights were looked up; revision 0 stands for any.
func (m *Machine) identifyCaller(c *fsmpb.Command) bool {
	m.caller = m.tokenByNumber(c.GetToken())
	return c.GetToken() == 0 || m.caller != nil && (c.GetTokenRevision() == 0 || c.GetTokenRevision() == m.caller.Revision)
}

// isOtherTokensWorker reports whether a worker belongs to another token than the caller's: it does while the
// table knows both.
func (m *Machine) isOtherTokensWorker(worker string) bool {
	w := m.workers[worker]
	return m.caller != nil && w != nil && w.Token != m.caller.Number && m.tokenByNumber(w.Token) != nil
}

// mayWork reports whether the token of a session's worker may work on a queue.
func (m *Machine) mayWork(s *session, queue string) bool {
	n := m.workers[s.worker].Token
	return n == 0 || m.tokenByNumber(n) != nil && m.tokenByNumber(n).hasRole("work", queue)
}

// mayReceive reports whether permissions let a session run a broadcast. At level 4, one that a token
// has submitted is only for workers of its queue, and of the queues where that token could submit the task.
func (m *Machine) mayReceive(s *session, t *Task) bool {
	allowed := m.level < 4 || t.Maker == 0
	role := submitRole(t.Kind)
	for _, q := range s.queues {
		if sender := m.tokenByNumber(t.Maker); q.GetQueue() == t.Queue || sender != nil && sender.hasRole(role, q.GetQueue()) {
			allowed = true
		}
	}
	return allowed && m.mayWork(s, t.Queue)
}

func submitRole(kind string) string {
	if kind == "command" {
		return "command"
	}
	return "submit"
}

// isProtectedFromCaller reports whether the caller cannot replace or delete a schedule: at level 4 that takes the
// token that has set it, or the role operate in its queue.
func (m *Machine) isProtectedFromCaller(s *Schedule) bool {
	queue := cmp.Or(s.spec.GetTask().GetQueue(), "default")
	return m.level >= 4 && m.caller != nil && m.caller.Number != s.Maker && !m.caller.hasRole("operate", queue)
}

// isHiddenFromCaller reports whether the caller may not learn of a task: he has neither made nor replaced it, and
// may not watch its queue. The queue of one without a record is no longer known.
func (m *Machine) isHiddenFromCaller(id, creator uint64) bool {
	switch t := m.tasks[id]; {
	case m.caller == nil || m.caller.Number == creator || t != nil && m.caller.Number == t.Maker:
		return false
	case t == nil:
		return !slices.ContainsFunc(m.caller.May, func(grant string) bool { return slices.Contains(impliedBy["watch"], grant) })
	default:
		return !m.caller.hasRole("watch", t.Queue)
	}
}

// SameRoles reports whether two lists of ROLE or ROLE:QUEUE,… name the same roles in the same queues.
func SameRoles(a, b []string) bool {
	return slices.Equal(a, b) || slices.Equal(expandRoles(a), expandRoles(b))
}

// expandRoles returns one role and queue each, in order. A role in all queues names no others.
func expandRoles(roles []string) (all []string) {
	for _, g := range roles {
		name, queues, _ := strings.Cut(g, ":")
		if slices.Contains(roles, name) {
			queues = "*"
		}
		for q := range strings.SplitSeq(queues, ",") {
			all = append(all, name+":"+q)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// describeSecrets names the lines of a token, with their ends.
func describeSecrets(c *fsmpb.SetToken) (all []string) {
	for _, s := range c.GetSecrets() {
		all = append(all, fmt.Sprintf("%x %d", s.GetId(), s.GetExpires()))
	}
	return all
}

func (m *Machine) setToken(c *fsmpb.SetToken) Result {
	old := m.tokens[c.GetName()]
	if old.isUser() {
		c = proto.CloneOf(c)
		c.Secrets, c.Rights = old.spec.GetSecrets(), old.May
	}
	switch {
	case old != nil && (old.Issuer != c.GetIssuer() || old.Subject != c.GetSubject() || old.Pattern != c.GetPattern()):
		return Result{Outcome: "TOKEN_EXISTS"}
	case old != nil && SameRoles(c.GetRights(), old.May) && slices.Equal(describeSecrets(c), describeSecrets(old.spec)) && c.GetExpires() == old.spec.GetExpires() && c.GetRate() == old.Rate:
		return Result{Outcome: "DUPLICATE"}
	case old == nil && c.GetRevision() > 0:
		return Result{Outcome: "NO_TOKEN"}
	case old != nil && old.Revision != c.GetRevision(), m.isSecretTaken(c), old == nil && m.findBoundToken(c.GetIssuer(), c.GetSubject(), c.GetPattern()) != nil:
		return Result{Outcome: "TOKEN_EXISTS"}
	case c.GetIssuer() != "" && m.issuers[c.GetIssuer()] == nil:
		return Result{Outcome: "NO_ISSUER"}
	case old == nil && !m.makeRoomForToken():
		return Result{Outcome: "TOKENS_FULL"}
	}
	next := &Token{Revision: c.GetRevision() + 1, May: c.GetRights(), Lines: len(c.GetSecrets()), Rate: c.GetRate(), spec: c}
	next.Issuer, next.Subject, next.Pattern = c.GetIssuer(), c.GetSubject(), c.GetPattern()
	if old == nil {
		m.lastToken++
		next.Number = m.lastToken
	} else {
		next.Number, next.Claims, next.LoginAt, next.retainUntil = old.Number, old.Claims, old.LoginAt, old.retainUntil
		next.Addresses = old.Addresses
		m.retireSecrets(old.spec, func(s *fsmpb.TokenSecret) bool { return !hasSecret(c, s) })
	}
	m.tokens[c.GetName()] = next
	m.closeUnauthorizedSessions(next.Number)
	return Result{Outcome: "ACCEPTED"}
}

func hasSecret(c *fsmpb.SetToken, s *fsmpb.TokenSecret) bool {
	return slices.ContainsFunc(c.GetSecrets(), func(o *fsmpb.TokenSecret) bool { return string(o.GetId()) == string(s.GetId()) })
}

// isSecretTaken reports whether a line of a token is another's, or has ended before.
func (m *Machine) isSecretTaken(c *fsmpb.SetToken) bool {
	for _, s := range c.GetSecrets() {
		if _, retired := m.retiredSecrets[string(s.GetId())]; retired {
			return true
		}
		for name, t := range m.tokens {
			if name != c.GetName() && hasSecret(t.spec, s) {
				return true
			}
		}
	}
	return false
}

// retireSecrets remembers which lines have ended.
func (m *Machine) retireSecrets(c *fsmpb.SetToken, match func(*fsmpb.TokenSecret) bool) {
	for _, s := range c.GetSecrets() {
		if match(s) {
			m.retiredSecrets[string(s.GetId())] = m.now
		}
	}
}

func (m *Machine) removeToken(c *fsmpb.RemoveToken) Result {
	t := m.tokens[c.GetName()]
	if t == nil {
		return Result{Outcome: "NO_TOKEN"}
	}
	m.pauseTokenSchedules(t.Number, c.GetPauseSchedules())
	m.dropToken(c.GetName())
	return Result{Outcome: "ACCEPTED"}
}

// pauseTokenSchedules pauses schedules of a token that is about to end. Its end never lifts a prohibition.
func (m *Machine) pauseTokenSchedules(token uint64, all bool) {
	for _, name := range m.Schedules() {
		if s := m.schedules[name]; s.Maker == token && !s.Paused && (all || m.lacksPermission(s)) {
			s.spec.Paused = true
			m.restartSchedule(s)
		}
	}
}

func (m *Machine) dropToken(name string) {
	t := m.tokens[name]
	m.retireSecrets(t.spec, func(*fsmpb.TokenSecret) bool { return true })
	delete(m.tokens, name)
	m.closeUnauthorizedSessions(t.Number)
}

// closeUnauthorizedSessions ends the sessions of a token that may no longer work on each of their queues, or
// where they have tasks, as if an operator had closed them: no crash is counted, and no fence is
// worth anything afterwards.
func (m *Machine) closeUnauthorizedSessions(token uint64) {
	for id := range m.lastSession {
		s := m.sessions[id+1]
		if s == nil || m.workers[s.worker].Token != token {
			continue
		}
		if slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool { return !m.mayWork(s, q.GetQueue()) }) ||
			slices.ContainsFunc(m.heldTasks(s), func(t *Task) bool { return !m.mayWork(s, t.Queue) }) {
			m.closeSession(s.id, "revoked")
		}
	}
}

// expireTokens ends tokens and lines whose time has passed, and forgets those that ended long ago.
func (m *Machine) expireTokens() {
	expired := func(at int64) bool { return at != 0 && at <= m.now }
	for _, name := range m.Tokens() {
		t := m.tokens[name]
		var unexpired []*fsmpb.TokenSecret
		for _, s := range t.spec.GetSecrets() {
			if !expired(s.GetExpires()) {
				unexpired = append(unexpired, s)
			}
		}
		switch {
		case t.isUser():
			m.expireUser(t, unexpired)
		case expired(t.spec.GetExpires()), len(unexpired) == 0 && t.Lines > 0:
			m.pauseTokenSchedules(t.Number, false)
			m.dropToken(name)
		case len(unexpired) < t.Lines:
			m.retireSecrets(t.spec, func(s *fsmpb.TokenSecret) bool { return expired(s.GetExpires()) })
			t.spec.Secrets = unexpired
			t.Lines, t.Revision = len(unexpired), t.Revision+1
		}
	}
	for id, at := range m.retiredSecrets {
		if at+retiredSecretRetention <= m.now {
			delete(m.retiredSecrets, id)
		}
	}
}
