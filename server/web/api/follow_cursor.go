package api

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// followCursor records how far a client has followed a task. As the id of a server-sent event, it
// has the form GENERATION.ATTEMPTS.STATE.FENCE.OFFSET.PROGRESS, followed by ".end" in the last
// event.
type followCursor struct {
	generation, attempts uint32
	state                taskraftv1.TaskState
	// fence and offset locate the end of the output that was sent: the fencing token of its
	// attempt, and a byte offset in that attempt's output.
	fence, offset uint64
	progressTime  int64 // the time of the last progress report, in Unix nanoseconds
	finished      bool
}

const finishedSuffix = ".end"

func (c followCursor) String() string {
	s := fmt.Sprintf("%d.%d.%d.%d.%d.%d", c.generation, c.attempts, c.state, c.fence, c.offset, c.progressTime)
	if c.finished {
		s += finishedSuffix
	}
	return s
}

// parseFollowCursor parses an event id.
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

// advance moves c past m, and removes the task and the progress from m if the client already has
// them. It returns the event id for m.
func (c *followCursor) advance(m *taskraftv1.FollowTaskResponse) string {
	before := *c
	if t := m.GetTask(); t != nil {
		c.generation = t.GetGeneration()
		c.attempts = t.GetAttempts()
		c.state = t.GetState()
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
		c.fence = last.GetFence()
		c.offset = last.GetOffset() + uint64(len(last.GetData()))
	}
	c.finished = m.GetDone()
	return c.String()
}

// isEmptyUpdate reports whether m has nothing new for a client that follows a task.
func isEmptyUpdate(m *taskraftv1.FollowTaskResponse) bool {
	return m.GetTask() == nil && m.GetProgress() == nil && len(m.GetOutput()) == 0 && !m.GetDone()
}
