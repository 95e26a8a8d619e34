package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/lab/shape"
)

// System is an instance of a task queue that serves one measurement.
type System interface {
	// Start starts the servers with their data under dir, which is empty, and returns once they
	// accept tasks. Stop must be called even if Start fails.
	Start(ctx context.Context, dir string) error
	// Stop stops every process of the system and closes its connections.
	Stop() error
	// PIDs returns the servers' process ids. Usage figures also include their child processes.
	PIDs() []int
	// Producer returns a new producer for one goroutine.
	Producer(ctx context.Context) (Producer, error)
	// Consume executes tasks until ctx is done, and returns after all handlers have returned.
	Consume(ctx context.Context, w Work) error
}

// Producer submits tasks, one call at a time.
type Producer interface {
	// Submit returns once the system has accepted all payloads with its configured durability.
	// There is more than one payload only if Setup.Batched is true.
	Submit(ctx context.Context, payloads [][]byte) error
	Close() error
}

// Work holds the callbacks that consumers invoke for each task. Both are safe for concurrent use.
type Work struct {
	// Handle executes the task.
	Handle func(payload []byte)
	// Confirmed is called when the completion is recorded as far as the system's
	// client can know. key is unique to the task.
	Confirmed func(key uint64)
}

// LeaderKiller is implemented by a System that survives the loss of its leader.
type LeaderKiller interface {
	// KillLeader kills the leader with SIGKILL. revive restarts that server, and returns once it
	// has caught up.
	KillLeader(ctx context.Context) (revive func(context.Context) error, err error)
}

// CompletionCounter is implemented by a System whose client does not learn when a completion is
// recorded. The benchmark then uses the servers' own count.
type CompletionCounter interface {
	// Completed returns how many completions were recorded since Start.
	Completed(ctx context.Context) (uint64, error)
}

// Setup describes the load for which a System is configured.
type Setup struct {
	Way       string // the client mode, from Spec.Single or Spec.Batched
	Producers int
	Batch     int // maximum payloads per Submit
	Slots     int // tasks that execute concurrently
	Failover  bool
	Shape     shape.Shape // shape.Bare, unless Spec.Shapes is set
	Taskraft  string      // path of the taskraft binary
	TLS       bool        // gives Taskraft a cluster key, so that all its connections use TLS
}

// Batched reports whether a call submits several tasks.
func (s Setup) Batched() bool { return s.Batch > 1 }

// ErrUnavailable is wrapped by the error of Start if one of the peer's programs is not installed.
var ErrUnavailable = errors.New("not installed")

// stampBytes is the size of the stamp at the start of each payload. A stamp holds the start time of
// the submit and the payload's sequence number.
const stampBytes = 16

// WriteStamp writes a stamp into a payload of at least 16 bytes.
func WriteStamp(payload []byte, at time.Duration, number uint64) {
	binary.LittleEndian.PutUint64(payload, uint64(at))
	binary.LittleEndian.PutUint64(payload[8:], number)
}

// ReadStamp returns the values that WriteStamp wrote, or zeros if payload is too short for a stamp.
func ReadStamp(payload []byte) (at time.Duration, number uint64) {
	if len(payload) < stampBytes {
		return 0, 0
	}
	return time.Duration(binary.LittleEndian.Uint64(payload)), binary.LittleEndian.Uint64(payload[8:])
}

// payloadNumber returns a payload's sequence number, which serves as the key of its task.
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
