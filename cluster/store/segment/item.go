package segment

// Item identifies something that the history stores about a task: an archive record, an event, or
// output.
type Item struct {
	Task  uint64
	Queue string // "" if unknown

	Series int    // for an archive record, its fsm.Series
	Number uint64 // for an archive record, its number in the series; otherwise 0
}
