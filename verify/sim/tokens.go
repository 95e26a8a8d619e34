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

// Tokens: some workers and clients have one, the others the cluster key. Operators make, change,
// renew and remove them while their holders are at work. The part of the edge is played here: it
// looks up the token when a message is sent, so that it may have changed when that arrives.

var tokenNames = []string{"t0", "t1", "t2"}

// changeTokens makes the tokens, and changes them again and again.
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
	if set.Secrets = append(set.Secrets, newSecret(0)); old != nil {
		set.Revision = old.Revision
		kept := old.Secrets[len(old.Secrets)-1]
		if string(kept.ID[:]) == string(set.Secrets[0].Id) {
			return // a new secret is a new one
		}
		set.Secrets = slices.Insert(set.Secrets, 0, &fsmpb.TokenSecret{
			Id: kept.ID[:], Sum: kept.Sum[:], ClusterKey: kept.ClusterKey[:], Expires: env.stateTime() + env.rng.Int64N(10*second) + 1,
		})
	}
	if env.chance(0.2) {
		set.Expires = env.stateTime() + env.rng.Int64N(20*second) + 1
	}
	set.Rate = uint32(env.index % 3) // not drawn: it changes nothing that happens in the table
	if env.chance(0.1) {
		set.Revision++
	}
	command := &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}}
	env.propose(command, nil)
	if env.chance(0.2) { // the answer was lost
		env.after(second/2, func() { env.propose(command, nil) })
	}
}

// lookUpToken returns the token of a name, nil for none. ok is false if there is none of that name.
func (env *simEnv) lookUpToken(name string) (t *fsm.Token, ok bool) {
	if name == "" {
		return nil, true
	}
	t = env.table.Tokens().Named(name)
	return t, t != nil
}

// stampToken puts a token into a command.
func stampToken(c *fsmpb.Command, t *fsm.Token) {
	c.Token, c.TokenRevision = 0, 0
	if t != nil {
		c.Token, c.TokenRevision = t.Number, t.Revision
	}
}

// authorize signs a worker's command, or returns false: without a token, or with queues that it may not
// work on, nobody is let in.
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
	if w.env.chance(0.3) && c.GetOpenSession() == nil { // what a session does names no revision
		c.TokenRevision = 0
	}
	return true
}

// impersonateWorker sends a command about a worker with another one's token.
func (env *simEnv) impersonateWorker() {
	victim, t := env.randomWorker(), env.table.Tokens().Named(tokenNames[env.rng.IntN(len(tokenNames))])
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
			return // it would be let in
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

// compareTokens compares every token.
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
		have.May, have.Issuer, have.Subject = t.Rights.Strings(), t.Issuer, t.Subject
		have.Pattern = t.Pattern
		if t.Person != nil {
			have.Claims, have.Addresses, have.LoginAt = t.Person.Claims, t.Person.Addresses, t.Person.LoginAt
		}
		if diff := model.DiffToken(have, env.model.Token(t.Name)); diff != "" {
			failf("entry %d: token %s: %s", env.index, t.Name, diff)
		}
	}
}

// coverToken counts what tokens did.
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

// authenticate reports whether a client is let in. With another token than before it is another client,
// though it has the same id and counts its calls from 1 again.
func (c *client) authenticate() bool {
	t, ok := c.env.lookUpToken(c.token)
	if !ok {
		return false
	}
	if t != nil && t.Number != c.tokenNumber {
		c.tokenNumber, c.seq, c.openCalls, c.answeredCalls = t.Number, 0, nil, nil
	}
	return true
}
