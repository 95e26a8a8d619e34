package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/lab/shape"
)

// System is one task system for one measurement.
type System interface {
	// Start starts the servers with their data under dir, which is empty, and
	// returns when they take tasks. Stop must be called also when it fails.
	Start(ctx context.Context, dir string) error
	// Stop ends every process and connection of the system.
	Stop() error
	// PIDs returns the servers' process ids; their children count as theirs.
	PIDs() []int
	// Producer returns a new producer for one goroutine.
	Producer(ctx context.Context) (Producer, error)
	// Consume executes tasks until ctx ends, and returns when no handler runs.
	Consume(ctx context.Context, w Work) error
}

// Producer submits tasks, one call at a time.
type Producer interface {
	// Submit returns when all payloads are accepted as durably as the system is
	// set to. Only a Batched setup gives more than one.
	Submit(ctx context.Context, payloads [][]byte) error
	Close() error
}

// Work is what consumers do. Both functions are safe for concurrent use.
type Work struct {
	// Handle is the task's execution.
	Handle func(payload []byte)
	// Confirmed is called when the completion is recorded as far as the system's
	// client can know. key is unique to the task.
	Confirmed func(key uint64)
}

// LeaderKiller is a System that survives the loss of the server that leads.
type LeaderKiller interface {
	// KillLeader ends the leading server with SIGKILL. revive starts it again and
	// returns when it has caught up.
	KillLeader(ctx context.Context) (revive func(context.Context) error, err error)
}

// CompletionCounter is a System whose client does not learn when a completion is recorded:
// the servers' own count is the measure.
type CompletionCounter interface {
	// Completed returns how many completions were recorded since Start.
	Completed(ctx context.Context) (uint64, error)
}

// Setup is what a System is needed for.
type Setup struct {
	Way       string // one of the Spec's ways
	Producers int
	Batch     int // payloads of one Submit at most
	Slots     int // tasks that execute at once
	Failover  bool
	Shape     shape.Shape // bare, unless the Spec has Shapes
	Taskraft  string      // path of the taskraft binary
	TLS       bool        // Taskraft's cluster has a key, and all of it speaks TLS
}

// Batched reports whether several tasks go into one call.
func (s Setup) Batched() bool { return s.Batch > 1 }

// ErrUnavailable is in the error of a Start that lacks a program of the peer.
var ErrUnavailable = errors.New("not installed")

// A payload begins with a stamp: when its submit began, and its number.
const stampBytes = 16

// WriteStamp writes a stamp into a payload of at least 16 bytes.
func WriteStamp(payload []byte, at time.Duration, number uint64) {
	binary.LittleEndian.PutUint64(payload, uint64(at))
	binary.LittleEndian.PutUint64(payload[8:], number)
}

// ReadStamp returns what Stamp wrote, zeros if payload is too short for a stamp.
func ReadStamp(payload []byte) (at time.Duration, number uint64) {
	if len(payload) < stampBytes {
		return 0, 0
	}
	return time.Duration(binary.LittleEndian.Uint64(payload)), binary.LittleEndian.Uint64(payload[8:])
}

// payloadNumber returns a payload's number as the key of its task.
func payloadNumber(payload []byte) uint64 {
	_, n := ReadStamp(payload)
	return n
}

func singlePayload(payloads [][]byte) ([]byte, error) {
	if len(payloads) != 1 {
		return nil, fmt.Errorf("submit one task per call: got %d", len(payloads))
	}
	return payloads[0], nil
}
