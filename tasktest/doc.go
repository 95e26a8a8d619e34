// Package tasktest runs a real master inside your tests. Handlers and producers are tested against
// the same log, state machine and API as in production, on loopback and without mocks.
//
//	func TestResize(t *testing.T) {
//		m := tasktest.Start(t)
//		m.Work(worker.Config{Handlers: task.Handlers(task.Handle(Resize, resize))})
//		image, err := Resize.Run(t.Context(), m.Client(), Size{Width: 800})
//		…
//	}
//
// A master starts within tens of milliseconds. Use [Master.Restart] to test how your application
// handles an outage, and [Master.Advance] or [Master.SkipWaits] to skip time. The package links
// Raft and the server code, so import it only in tests.
package tasktest

// Source files:
//
//	master.go   starting, restarting and stopping the master
//	work.go     in-process workers
//	clock.go    advancing the master's clock
//	history.go  loading workflow histories for worker.Replay
