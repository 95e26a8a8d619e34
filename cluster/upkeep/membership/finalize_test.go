package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestLevelThatDeletesDeadLettersIsRejected(t *testing.T) {
	m := fsm.New()
	m.Apply(1, 1, &fsm.Entry{Level: 1, Term: 1, Now: fsm.Hour, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "mail", Settings: &fsmpb.QueueSettings{RetainBytes: new(uint64(1 << 30))}}}},
		{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "mail", Payload: make([]byte, fsm.DefaultRetainBytes+1)}}}}},
		{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{1}}}},
	}})
	if err := CheckDeadLettersKept(m, 3); !errors.Is(err, fault.ErrCannotRaiseLevel) || !strings.Contains(err.Error(), "1 in queue mail") {
		t.Errorf("level 3: got %v, want a rejection that names the queue", err)
	}
	if err := errors.Join(CheckDeadLettersKept(m, 2), CheckDeadLettersKept(m, fsm.Level)); err != nil {
		t.Error(err)
	}
}
