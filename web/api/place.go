package api

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// place is how far a client has followed a task. As an id of server-sent events it is
// GENERATION.ATTEMPTS.STATE.FENCE.OFFSET.PROGRESS, with .end behind it after the last.
type place struct {
	generation, attempts uint32
	state                taskraftv1.TaskState
	fence, offset        uint64 // the end of the output
	reported             int64  // when the progress was, in nanoseconds of Unix time
	end                  bool
}

const endMark = ".end"

func (p place) String() string {
	s := fmt.Sprintf("%d.%d.%d.%d.%d.%d", p.generation, p.attempts, p.state, p.fence, p.offset, p.reported)
	if p.end {
		s += endMark
	}
	return s
}

// parsePlace reads the id of an event.
func parsePlace(id string) (place, error) {
	var p place
	numbers, end := strings.CutSuffix(id, endMark)
	p.end = end
	_, err := fmt.Sscanf(numbers, "%d.%d.%d.%d.%d.%d", &p.generation, &p.attempts, &p.state, &p.fence, &p.offset, &p.reported)
	if err != nil || p.String() != id {
		return place{}, malformed("Last-Event-ID: " + problem.Quote(id) + " is not an event id of this stream")
	}
	return p, nil
}

// pass moves p on behind a message, out of which it takes what p is behind already. It
// returns the message's id.
func (p *place) pass(m *taskraftv1.FollowTaskResponse) string {
	before := *p
	if t := m.GetTask(); t != nil {
		p.generation, p.attempts, p.state = t.GetGeneration(), t.GetAttempts(), t.GetState()
		if *p == before && !m.GetDone() {
			m.Task = nil
		}
	}
	if x := m.GetProgress(); x != nil {
		p.reported = x.GetTime().AsTime().UnixNano()
		if p.reported == before.reported {
			m.Progress = nil
		}
	}
	if n := len(m.GetOutput()); n > 0 {
		last := m.GetOutput()[n-1]
		p.fence, p.offset = last.GetFence(), last.GetOffset()+uint64(len(last.GetData()))
	}
	p.end = m.GetDone()
	return p.String()
}

// nothing reports whether a message has no news for a client that follows a task.
func nothing(m *taskraftv1.FollowTaskResponse) bool {
	return m.GetTask() == nil && m.GetProgress() == nil && len(m.GetOutput()) == 0 && !m.GetDone()
}
