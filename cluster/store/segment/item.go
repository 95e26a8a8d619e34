package segment

// Item is something that the history keeps of a task: a record of the archive, an event, or output.
type Item struct {
	Task  uint64
	Queue string // "" if it is not known

	Series int    // of a record of the archive; see fsm.Series
	Number uint64 // of such a record in its series; 0 for any other item
}
