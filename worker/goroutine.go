package worker

import (
	"bytes"
	"runtime"
	"strconv"
)

// goroutineID identifies a branch of a handler. Branches often share one context, so nothing else tells them apart.
type goroutineID uint64

// currentGoroutine reads the first line of a stack trace, "goroutine 17 [running]:". That takes microseconds.
func currentGoroutine() goroutineID {
	var buffer [32]byte
	line := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	number, _, _ := bytes.Cut(line, []byte(" "))
	id, _ := strconv.ParseUint(string(number), 10, 64) // TestDroppedHandlers fails if the format changes
	return goroutineID(id)
}
