package notify

// Wakeup is a coalescing notification for one goroutine, which waits by receiving from the channel.
// Several notifications before a receive wake the goroutine once.
type Wakeup chan struct{}

// NewWakeup returns a Wakeup with no notification pending.
func NewWakeup() Wakeup { return make(Wakeup, 1) }

// Notify wakes the waiting goroutine, or the next goroutine that waits. It never blocks.
func (w Wakeup) Notify() {
	select {
	case w <- struct{}{}:
	default:
	}
}
