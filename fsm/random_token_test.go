package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// tokenRights draws the roles of a token for the few queues that the generator uses.
func (c *commandGenerator) tokenRights() []string {
	return [][]string{
		{"work"}, {"work:mail,news"}, {"work:mail", "submit"}, {"submit:mail", "watch:mail"}, {"admin"}, {"operate:n*", "work:n*"},
	}[c.between(0, 5)]
}

// token draws a command that changes a token, which is usually valid.
func (c *commandGenerator) token() *fsmpb.Command {
	name := c.pick("t1", "t2", "t3")
	old := c.m.Tokens().Named(name)
	if old != nil && c.oneIn(4) {
		return removeTokenCmd(name, c.oneIn(2))
	}
	set := &fsmpb.SetToken{Name: name, Rights: c.tokenRights()}
	if old != nil {
		set.Revision = old.Revision - uint64(c.between(0, 5)/5)
	}
	for range c.between(1, 2) {
		expires := int64(0)
		if c.oneIn(4) {
			expires = c.m.now + c.between(1, 60)*Second
		}
		set.Secrets = append(set.Secrets, newTestSecret(name+string(rune('0'+c.between(0, 40))), expires))
	}
	if c.oneIn(3) {
		set.Expires = c.m.now + c.between(1, 100)*Second
	}
	if c.oneIn(3) {
		set.Rate = uint32(c.between(0, 2))
	}
	return tokenCmd(set)
}

// withCaller usually attaches a random token to cmd, and sometimes a token that has changed or does
// not exist. Like the RPC layer, it never lets a session request a queue on which the token lacks
// the work role.
func (c *commandGenerator) withCaller(cmd *fsmpb.Command) *fsmpb.Command {
	all := slices.Collect(c.m.Tokens().All())
	switch cmd.Kind.(type) {
	case *fsmpb.Command_Assign, *fsmpb.Command_Tick, *fsmpb.Command_Fire, *fsmpb.Command_ExpireSession, *fsmpb.Command_SetLock, *fsmpb.Command_SetRetention,
		*fsmpb.Command_SetArchive:
		return cmd
	}
	if len(all) == 0 || c.oneIn(3) {
		if u := cmd.GetUpdateSession(); u != nil {
			u.Queues = nil // a caller without a token must not change the queues of a session that has one
		}
		return cmd
	}
	t := all[c.between(0, int64(len(all))-1)]
	forbidden := func(q *fsmpb.QueueWeight) bool { return !t.Rights.May(rights.Work, q.Queue) }
	if open := cmd.GetOpenSession(); open != nil && slices.ContainsFunc(open.Queues, forbidden) {
		open.Queues = []*fsmpb.QueueWeight{{Queue: "mail", Weight: 1}}
		if forbidden(open.Queues[0]) {
			return cmd
		}
	}
	if u := cmd.GetUpdateSession(); u != nil {
		u.Queues = slices.DeleteFunc(u.Queues, forbidden)
	}
	cmd.Token = t.Number
	cmd.TokenRevision = t.Revision
	cmd.Principal = "client:" + t.Name
	switch c.between(0, 11) {
	case 0:
		cmd.TokenRevision++
	case 1:
		cmd.Token = c.m.lastAccessTokenNumber + 1
	case 2:
		if cmd.GetOpenSession() == nil && cmd.GetUpdateSession() == nil {
			cmd.TokenRevision = 0
		}
	}
	return cmd
}

// checkCaller checks the effects of a command with a token. The command must have no effect if the
// token has changed (S21), and the tasks that it submits must record the token (S22).
func checkCaller(tb reporter, m *Machine, known bool, c *fsmpb.Command, a *Applied) {
	tb.Helper()
	if known == (a.Results[0].Outcome == TokenChanged) {
		tb.Fatalf("token %d/%d, known %t: %v", c.Token, c.TokenRevision, known, a.Results[0].Outcome)
	}
	if !known && len(a.Events) > 0 {
		tb.Fatalf("a command with a changed token did %d things", len(a.Events))
	}
	for i, o := range a.Results[0].Outcomes {
		if o == KeyTaken && a.Results[0].IDs[i] != 0 {
			tb.Fatalf("item %d is refused for a hidden task and names it: %v", i, a.Results[0].IDs)
		}
	}
	if c.GetSubmit() == nil || a.Results[0].Outcome != Accepted || c.Call != nil {
		return
	}
	for i, id := range a.Results[0].IDs {
		if t, _ := m.Task(id); t != nil && a.Results[0].Outcomes[i] == Accepted && t.Maker != c.Token {
			tb.Fatalf("task %d was made by token %d and names %d", id, c.Token, t.Maker)
		}
	}
}

// isCallerTokenCurrent reports whether a command has no token, or its token exists in the revision
// that the command specifies.
func isCallerTokenCurrent(m *Machine, c *fsmpb.Command) bool {
	for t := range m.Tokens().All() {
		if t.Number == c.Token {
			return c.TokenRevision == 0 || t.Revision == c.TokenRevision
		}
	}
	return c.Token == 0
}

func tokenName(i int) string { return fmt.Sprintf("t%04d", i) }

// TestManyTokens checks the limit on tokens, and that as many tombstones are retained until they
// expire.
func TestManyTokens(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newTestMachine(t)
	w.raiseLevel()
	set := func(i int) Outcome {
		name := tokenName(i)
		return w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: []string{"work"}, Secrets: []*fsmpb.TokenSecret{newTestSecret(name, w.now+Hour)}})).Outcome
	}
	for i := range MaxTokens {
		if o := set(i); o != Accepted {
			t.Fatalf("token %d: %v", i, o)
		}
	}
	if o := set(MaxTokens); o != TokensFull {
		t.Errorf("one more token: %v", o)
	}
	w.advance(2 * Hour)
	if n := len(w.m.allTokens.Tombstones()); w.m.Tokens().Len() != 0 || n != MaxTokens {
		t.Errorf("after their end there are %d tokens, and %d are remembered", w.m.Tokens().Len(), n)
	}
	if set(MaxTokens) != Accepted || w.do(removeTokenCmd(tokenName(MaxTokens), false)).Outcome != Accepted {
		t.Error("another token was not made or not removed")
	}
	if n := len(w.m.allTokens.Tombstones()); n != MaxTokens {
		t.Errorf("%d removed tokens are remembered, want %d", n, MaxTokens)
	}
	checkMachine(t, w.m)
	w.advance(KeepRemovedToken + Hour)
	if n := len(w.m.allTokens.Tombstones()); n != 0 || w.m.NextDue() != 0 {
		t.Errorf("after 30 days %d removed tokens are remembered", n)
	}
}
