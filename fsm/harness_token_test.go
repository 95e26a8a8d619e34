package fsm

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

func tokenCmd(t *fsmpb.SetToken) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: t}}
}

func removeTokenCmd(name string, pause bool) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: name, PauseSchedules: pause}}}
}

// newTestSecret returns the stored form of the credential whose text is line.
func newTestSecret(line string, expires int64) *fsmpb.TokenSecret {
	sum := sha256.Sum256([]byte(line))
	return &fsmpb.TokenSecret{Id: sum[16:], Sum: sum[:], ClusterKey: []byte("0123456789abcdef"), Expires: expires}
}

// asToken marks c as sent with the named token, and returns c. A revision of 0 means the token's
// current revision.
func (w *testMachine) asToken(c *fsmpb.Command, name string, revision uint64) *fsmpb.Command {
	w.Helper()
	t := w.m.Tokens().Named(name)
	if t == nil {
		w.Fatalf("no token %s", name)
	}
	c.Token, c.TokenRevision = t.Number, t.Revision
	if revision != 0 {
		c.TokenRevision = revision
	}
	c.Principal = "client:" + name
	return c
}

// tokenIndexDump holds the token indexes that Restore rebuilds, in a form that tests can compare.
type tokenIndexDump struct {
	Names, Removed []string
	Lookups        map[string]string // each key of each map in Tokens → the name of its token
	Workers        map[string]uint64 // worker → the token of its session
	Due            int64
}

func dumpTokenIndexes(m *Machine) tokenIndexDump {
	x := tokenIndexDump{Lookups: map[string]string{}, Workers: map[string]uint64{}, Due: m.allTokens.NextExpiry()}
	for t := range m.Tokens().All() {
		x.Names = append(x.Names, t.Name+" "+strings.Join(t.Rights.Strings(), " "))
	}
	for _, r := range m.allTokens.Tombstones() {
		x.Removed = append(x.Removed, r.Name)
	}
	for field, index := range reflect.ValueOf(m.allTokens).Elem().Fields() {
		if index.Kind() != reflect.Map {
			continue
		}
		for key, token := range index.Seq2() {
			x.Lookups[fmt.Sprint(field.Name, key)] = token.Elem().FieldByName("Name").String()
		}
	}
	for _, s := range m.sessions.statesByID {
		x.Workers[s.rec.Worker] = s.token
	}
	return x
}

// checkTokens checks that the token of every session has the work role on the session's queues, and
// that targets are assigned only to sessions with that role on the target's queue (S21).
func checkTokens(tb reporter, m *Machine, events []Event) {
	tb.Helper()
	for s := range m.Sessions() {
		if s.Token == 0 || s.Ending != CauseNone {
			continue
		}
		t := m.Tokens().Numbered(s.Token)
		for _, q := range s.Queues {
			if t == nil || !t.Rights.May(rights.Work, q.Queue) {
				tb.Fatalf("session %d of %s goes on with token %d in queue %s", s.ID, s.Worker, s.Token, q.Queue)
			}
		}
	}
	for _, e := range events {
		if e.Kind != TaskAssigned || e.Cause != CauseNone || e.Task.Target() == nil {
			continue
		}
		if s := m.Session(e.Session); s != nil && s.Token != 0 && s.Ending == CauseNone {
			if t := m.Tokens().Numbered(s.Token); !t.Rights.May(rights.Work, e.Task.Queue) {
				tb.Fatalf("the target %d in queue %s reached %s, whose token is %v", e.Task.ID, e.Task.Queue, s.Worker, t.Rights.Strings())
			}
		}
	}
}
