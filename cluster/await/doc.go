// Package await makes blocking calls cancellable. A call into a hung disk or into Raft may never
// return, so it runs on its own goroutine, which is abandoned when the context is done.
package await
