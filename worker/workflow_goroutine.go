package worker

import (
	"bytes"
	"runtime"
	"strconv"
)

// goroutineID identifies one of a handler's goroutines. They often share one context, so the
// context cannot distinguish them.
type goroutineID uint64

// currentGoroutine returns the id of the calling goroutine. It parses the id from the first line of a
// stack trace, "goroutine 17 [running]:".
func currentGoroutine() goroutineID {
	var buffer [32]byte
	line := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	number, _, _ := bytes.Cut(line, []byte(" "))
	id, _ := strconv.ParseUint(string(number), 10, 64) // TestWorkflowMisuseIsExplained fails if the format changes
	return goroutineID(id)
}
