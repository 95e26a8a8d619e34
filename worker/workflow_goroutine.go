package worker

import (
	"bytes"
	"reflect"
	"runtime"
	"slices"
	"strconv"
)

// goroutineID identifies one of a handler's goroutines. They often share one context, so the
// context cannot distinguish them.
type goroutineID uint64

// rootGoroutine is the id of the goroutine in which the worker called the handler.
const rootGoroutine goroutineID = 0

// handleEntry is the entry address of worker.handle. It is set in init to avoid an initialization
// cycle.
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

// currentGoroutine returns the id of the calling goroutine. For any goroutine but the root, it
// parses the id from the first line of a stack trace, "goroutine 17 [running]:", which is slow.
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
