package erasure

import "github.com/taskraft/taskraft/fsm"

// Item is something that the history keeps of a task: a record of the archive, an event, or output.
type Item struct {
	Task  uint64
	Queue string // "" if it is not known

	Series fsm.Series
	Number uint64 // of a record in its series of the archive; 0 for any other item
}
