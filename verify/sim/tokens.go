package sim

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// tokenNames lists the tokens that some workers and clients use instead of the cluster key.
// Operators create, change, renew and remove the tokens while they are in use. This file simulates
// the API edge, which looks up a token when a message is sent, so the token may have changed by the
// time the message arrives.

var tokenNames = []string{"t0", "t1", "t2"}

// changeTokens creates the tokens, and then changes them periodically.
func (env *simEnv) changeTokens() {
	if !env.cfg.tokens {
		return
	}
	for _, name := range tokenNames {
		env.after(env.rng.Int64N(2*second), func() { env.changeToken(name) })
	}
	env.every(3*second, func() { env.changeToken(tokenNames[env.rng.IntN(len(tokenNames))]) })
}

func (env *simEnv) changeToken(name string) {
	if !env.atLevel2() {
		return
	}
	old := env.table.Tokens().Named(name)
	if old != nil && env.chance(0.3) {
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: name, PauseSchedules: env.chance(0.5)}}}, nil)
		return
	}
	roleSets := [][]string{{"work", "submit", "watch"}, {"work", "submit"}, {"work:a", "submit", "watch:b"}, {"admin"}, {"submit:a,b", "work:b*"}, {"operate", "submit"}}
	set := &fsmpb.SetToken{Name: name, Rights: roleSets[env.rng.IntN(len(roleSets))]}
	if env.hasFeature(feature.NarrowRoles) && env.chance(0.3) {
		set.Rights = append(set.Rights, "signal:a", "backup")
	}
	newSecret := func(expires int64) *fsmpb.TokenSecret {
		sum := sha256.Sum256(fmt.Append(nil, name, env.rng.IntN(1000)))
		return &fsmpb.TokenSecret{Id: sum[:16], Sum: sum[:], ClusterKey: sum[16:], Expires: expires}
	}
	set.Secrets = append(set.Secrets, newSecret(0))
	if old != nil {
		set.Revision = old.Revision
		kept := old.Secrets[len(old.Secrets)-1]
		if string(kept.ID[:]) == string(set.Secrets[0].Id) {
			return // a new secret must differ from the old one
		}
		set.Secrets = slices.Insert(set.Secrets, 0, &fsmpb.TokenSecret{
			Id: kept.ID[:], Sum: kept.Sum[:], ClusterKey: kept.ClusterKey[:], Expires: env.stateTime() + env.rng.Int64N(10*second) + 1,
		})
	}
	if env.chance(0.2) {
		set.Expires = env.stateTime() + env.rng.Int64N(20*second) + 1
	}
	set.Rate = uint32(env.index % 3) // not random, because the rate does not affect the state machine's decisions
	if env.chance(0.1) {
		set.Revision++
	}
	command := &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}}
	env.propose(command, nil)
	if env.chance(0.2) { // a retry after a lost response
		env.after(second/2, func() { env.propose(command, nil) })
	}
}

// lookUpToken returns the token with the given name, or nil for an empty name. ok is false if the
// token does not exist.
func (env *simEnv) lookUpToken(name string) (t *fsm.Token, ok bool) {
	if name == "" {
		return nil, true
	}
	t = env.table.Tokens().Named(name)
	return t, t != nil
}

// stampToken writes a token's number and revision into a command. t is nil for the cluster key.
func stampToken(c *fsmpb.Command, t *fsm.Token) {
	c.Token, c.TokenRevision = 0, 0
	if t != nil {
		c.Token, c.TokenRevision = t.Number, t.Revision
	}
}

// authorize stamps a worker's command with its token. It returns false if the token does not exist,
// or may not work in the command's queues.
func (w *worker) authorize(c *fsmpb.Command) bool {
	t, ok := w.env.lookUpToken(w.token)
	if !ok {
		return false
	}
	queues := slices.Concat(c.GetOpenSession().GetQueues(), c.GetUpdateSession().GetQueues())
	if t != nil && slices.ContainsFunc(queues, func(q *fsmpb.QueueWeight) bool { return !t.Rights.May("work", q.GetQueue()) }) {
		return false
	}
	stampToken(c, t)
	// Once the session is open, its commands may omit the token's revision. Revision 0 matches any.
	if w.env.chance(0.3) && c.GetOpenSession() == nil {
		c.TokenRevision = 0
	}
	return true
}

// impersonateWorker sends a command on behalf of a worker, but with a random token.
func (env *simEnv) impersonateWorker() {
	victim := env.randomWorker()
	t := env.table.Tokens().Named(tokenNames[env.rng.IntN(len(tokenNames))])
	if t == nil || !victim.alive || !t.Rights.May("work", "b") {
		return
	}
	var c *fsmpb.Command
	switch env.rng.IntN(4) {
	case 0:
		c = &fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
			Worker: victim.name, Boot: "thief", Slots: 1, Takeover: true, Held: victim.heldFences(), Queues: []*fsmpb.QueueWeight{{Queue: "b", Weight: 1}},
		}}}
		if w := env.table.Worker(victim.name); w == nil || w.Token == 0 || w.Token == t.Number || env.table.Tokens().Numbered(w.Token) == nil {
			// The token would be allowed to take over the victim's worker id, so this would be no
			// impersonation.
			return
		}
	case 1:
		c = &fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: victim.session}}}
	case 2:
		c = &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: victim.session, Slots: 1}}}
	default:
		if len(victim.jobs) == 0 {
			return
		}
		c = victim.reportCommand(victim.jobs[:1], victim.boot())
	}
	stampToken(c, t)
	env.propose(c, nil)
}

// compareTokens compares every token with the model.
func (env *simEnv) compareTokens() {
	var names []string
	for t := range env.table.Tokens().All() {
		names = append(names, t.Name)
	}
	if have := env.model.Tokens(); !slices.Equal(names, have) {
		failf("entry %d: tokens %v, the model has %v", env.index, names, have)
	}
	for t := range env.table.Tokens().All() {
		have := model.Token{Number: t.Number, Revision: t.Revision, Lines: len(t.Secrets), Rate: t.Rate}
		have.May = t.Rights.Strings()
		have.Issuer = t.Issuer
		have.Subject = t.Subject
		have.Pattern = t.Pattern
		if t.Person != nil {
			have.Claims = t.Person.Claims
			have.Addresses = t.Person.Addresses
			have.LoginAt = t.Person.LoginAt
		}
		if diff := model.DiffToken(have, env.model.Token(t.Name)); diff != "" {
			failf("entry %d: token %s: %s", env.index, t.Name, diff)
		}
	}
}

// coverToken records the coverage of tokens.
func (env *simEnv) coverToken(e fsm.Event, c *fsmpb.Command) {
	switch {
	case e.Kind == fsm.TokenExpired:
		env.cover["token expired"]++
	case e.Kind == fsm.TokenSet && c.GetTick() != nil:
		env.cover["line of a token expired"]++
	case e.Kind == fsm.SessionClosed && e.Cause == fsm.CauseRevoked:
		env.cover["session ended with its token's right"]++
	case e.Kind == fsm.TaskReady && e.Cause == fsm.CauseRevoked:
		env.cover["returned with its worker's right"]++
	case e.Kind == fsm.ScheduleChanged && c.GetRemoveToken() != nil:
		env.cover["schedule paused with its token"]++
	}
}

// authenticate reports whether the client's token exists. If the token was removed and created
// again, the client counts as a new client. It keeps its id, but numbers its calls from 1 again.
func (c *client) authenticate() bool {
	t, ok := c.env.lookUpToken(c.token)
	if !ok {
		return false
	}
	if t != nil && t.Number != c.tokenNumber {
		c.tokenNumber = t.Number
		c.seq = 0
		c.openCalls = nil
		c.answeredCalls = nil
	}
	return true
}
