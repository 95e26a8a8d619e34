package events

// Filter selects events. An empty field matches every event.
type Filter struct {
	Task   uint64
	Queue  string
	Worker string
	Batch  uint64
	Types  uint64 // a bit set, with bit 1 << Type for each type
}

// Want adds a type to the selected types.
func (f *Filter) Want(t Type) { f.Types |= 1 << t }

// Matches reports whether the filter selects an event.
func (f *Filter) Matches(e *Event) bool {
	return (f.Task == 0 || f.Task == e.Task) && (f.Types == 0 || f.Types&(1<<e.Type) != 0) &&
		(f.Queue == "" || f.Queue == e.Queue) && (f.Worker == "" || f.Worker == e.Worker) && (f.Batch == 0 || f.Batch == e.Batch)
}
