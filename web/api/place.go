package api

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// followCursor is how far a client has followed a task. As an id of server-sent events it is
// GENERATION.ATTEMPTS.STATE.FENCE.OFFSET.PROGRESS, with .end behind it after the last.
type followCursor struct {
	generation, attempts uint32
	state                taskraftv1.TaskState
	fence, offset        uint64 // the end of the output
	progressTime         int64  // when the progress was, in nanoseconds of Unix time
	finished             bool
}

const finishedSuffix = ".end"

func (c followCursor) String() string {
	s := fmt.Sprintf("%d.%d.%d.%d.%d.%d", c.generation, c.attempts, c.state, c.fence, c.offset, c.progressTime)
	if c.finished {
		s += finishedSuffix
	}
	return s
}

// parseFollowCursor reads the id of an event.
func parseFollowCursor(id string) (followCursor, error) {
	var c followCursor
	numbers, finished := strings.CutSuffix(id, finishedSuffix)
	c.finished = finished
	_, err := fmt.Sscanf(numbers, "%d.%d.%d.%d.%d.%d", &c.generation, &c.attempts, &c.state, &c.fence, &c.offset, &c.progressTime)
	if err != nil || c.String() != id {
		return followCursor{}, malformedError("Last-Event-ID: " + problem.Quote(id) + " is not an event id of this stream")
	}
	return c, nil
}

// advance moves p on behind a message, out of which it takes what p is behind already. It
// returns the message's id.
func (c *followCursor) advance(m *taskraftv1.FollowTaskResponse) string {
	before := *c
	if t := m.GetTask(); t != nil {
		c.generation, c.attempts, c.state = t.GetGeneration(), t.GetAttempts(), t.GetState()
		if *c == before && !m.GetDone() {
			m.Task = nil
		}
	}
	if x := m.GetProgress(); x != nil {
		c.progressTime = x.GetTime().AsTime().UnixNano()
		if c.progressTime == before.progressTime {
			m.Progress = nil
		}
	}
	if n := len(m.GetOutput()); n > 0 {
		last := m.GetOutput()[n-1]
		c.fence, c.offset = last.GetFence(), last.GetOffset()+uint64(len(last.GetData()))
	}
	c.finished = m.GetDone()
	return c.String()
}

// isEmptyUpdate reports whether a message has no news for a client that follows a task.
func isEmptyUpdate(m *taskraftv1.FollowTaskResponse) bool {
	return m.GetTask() == nil && m.GetProgress() == nil && len(m.GetOutput()) == 0 && !m.GetDone()
}
