package worker

import (
	"bytes"
	"reflect"
	"runtime"
	"slices"
	"strconv"
)

// goroutineID identifies a branch of a handler. Branches often share one context, so nothing else tells them apart.
type goroutineID uint64

// rootGoroutine stands for the goroutine in which the worker has called the handler.
const rootGoroutine goroutineID = 0

// handleEntry is the address of worker.handle. An initializer would refer to itself.
var handleEntry uintptr

func init() { handleEntry = reflect.ValueOf((*worker).handle).Pointer() }

// isHandleOnStack reports whether worker.handle is on the stack.
func isHandleOnStack() bool {
	var callers [64]uintptr
	for skip := 0; ; skip += len(callers) {
		n := runtime.Callers(skip, callers[:])
		for _, pc := range slices.Backward(callers[:n]) {
			if f := runtime.FuncForPC(pc); f != nil && f.Entry() == handleEntry {
				return true
			}
		}
		if n < len(callers) {
			return false
		}
	}
}

// currentGoroutine numbers all but the root by the first line of a stack trace, "goroutine 17 [stageRunning]:". That is slow.
func currentGoroutine() goroutineID {
	if isHandleOnStack() {
		return rootGoroutine
	}
	var buffer [32]byte
	line := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	number, _, _ := bytes.Cut(line, []byte(" "))
	id, _ := strconv.ParseUint(string(number), 10, 64) // TestDroppedHandlers fails if the format changes
	return goroutineID(id)
}
