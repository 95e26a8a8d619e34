package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// setToken creates or updates a token, and returns a context that carries it.
func (r *rig) setToken(name string, permissions ...string) context.Context {
	r.t.Helper()
	set := &fsmpb.SetToken{Name: name, Rights: permissions, Secrets: []*fsmpb.TokenSecret{{Id: []byte(name), Sum: []byte(name)}}}
	if old := r.token(name); old != nil {
		set.Revision = old.Revision
	}
	res, _, err := r.e.Propose(r.t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}})
	if err != nil || res.Outcome != fsm.Accepted {
		r.t.Fatal(res.Outcome, err)
	}
	t := r.token(name)
	return WithToken(r.t.Context(), Token{Number: t.Number, Revision: t.Revision, Name: name})
}

func (r *rig) token(name string) *fsm.Token {
	r.state.mu.RLock()
	defer r.state.mu.RUnlock()
	return r.state.machine.Tokens().Named(name)
}

// Every entry point rejects a caller with another token than the worker's (S22). If the worker's
// token loses its permission to work, the stream fails as if the session had been closed (S21).
func TestWorkerIsBoundToItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		own, other := r.setToken("own", "work"), r.setToken("other", "work")
		s, err := r.e.Attach(own, hello("w", "b", 1, "work"))
		if err != nil {
			t.Fatal(err)
		}
		r.submit("work", 1)
		task := r.next(s).Assignments[0]
		done := &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{
			Worker: "w", Boot: "b", Items: []*fsmpb.Completion{{Task: task.ID, Fence: task.Fence}},
		}}}
		for name, err := range map[string]error{
			"attach":    errOfTwo(r.e.Attach(other, hello("w", "b", 1, "work"))),
			"take over": errOfTwo(r.e.Attach(other, hello("w", "b2", 1, "work"))),
			"poll":      errOfThree(r.e.Poll(other, Poll{Hello: hello("w", "b", 1, "work"), Seq: 1, Max: 1})),
			"heartbeat": errOfThree(r.e.Heartbeat(other, "w", "b", nil)),
			"live":      r.e.AddLive(other, "w", []*Progress{{Task: task.ID, Fence: task.Fence}}, nil),
		} {
			if rejectionOutcome(err) != fsm.OtherToken {
				t.Errorf("%s with another token: %v", name, err)
			}
		}
		if res, _, err := r.e.Propose(other, done); err != nil || res.Outcome != fsm.OtherToken {
			t.Errorf("complete with another token: %v, %v", res.Outcome, err)
		}
		r.setToken("own", "work:elsewhere")
		if _, err := s.Next(t.Context()); rejectionOutcome(err) != fsm.NoSession {
			t.Errorf("the stream of a worker without rights: %v", err)
		}
	})
}

// A report is accepted after the token has changed, unless it depends on the token's permissions.
// In that case the worker must attach again.
func TestTokenChangeDuringStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		ctx := r.setToken("w", "work", "submit")
		s, err := r.e.Attach(ctx, hello("w", "b", 2, "work"))
		if err != nil {
			t.Fatal(err)
		}
		r.submit("work", 2)
		var got []*fsm.Task
		for len(got) < 2 {
			got = append(got, r.next(s).Assignments...)
		}
		r.setToken("w", "work")
		if err := s.Report(ctx, []*fsmpb.Completion{{Task: got[0].ID, Fence: got[0].Fence}}, nil, nil); err != nil {
			t.Fatal(err)
		}
		if b := r.next(s); len(b.Outcomes) != 1 || b.Outcomes[0].Outcome != fsm.Accepted {
			t.Errorf("a report without follow-ups: %+v", b.Outcomes)
		}
		follow := []*fsmpb.TaskSpec{{Queue: "work"}}
		if err := s.Report(ctx, []*fsmpb.Completion{{Task: got[1].ID, Fence: got[1].Fence, FollowUp: follow}}, nil, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Next(t.Context()); rejectionOutcome(err) != fsm.NoSession {
			t.Errorf("a report with a follow-up under old rights: %v", err)
		}
		r.state.mu.RLock()
		defer r.state.mu.RUnlock()
		if task, _ := r.state.machine.Task(got[1].ID); task.State != fsm.Running {
			t.Errorf("the task is %v", task.State)
		}
	})
}

// The commands of a caller with a token carry that token, and their principal includes its name.
func TestTokenPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		ctx := r.setToken("builder", "work")
		if _, _, err := r.e.Poll(ctx, Poll{Hello: hello("w1", "b", 1, "work"), Seq: 1, Max: 1, Wait: time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		r.raft.mu.Lock()
		defer r.raft.mu.Unlock()
		for _, e := range r.raft.entries {
			for _, c := range e.Commands {
				if c.GetOpenSession() != nil && (c.Principal != "worker:w1/builder" || c.Token != 1 || c.TokenRevision != 1) {
					t.Errorf("a session was opened by %s with token %d/%d", c.Principal, c.Token, c.TokenRevision)
				}
			}
		}
	})
}

func errOfTwo[T any](_ T, err error) error { return err }

func errOfThree[T, U any](_ T, _ U, err error) error { return err }

// A context without a token yields the zero Token, which leaves principals unchanged.
func TestContextWithoutToken(t *testing.T) {
	if got := TokenFromContext(t.Context()); got != (Token{}) || got.Principal("client:1") != "client:1" {
		t.Errorf("a context without a token has %+v", got)
	}
}
