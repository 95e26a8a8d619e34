package shape

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
)

// Shape selects the fields that a task has besides its queue and payload. The zero value acts as Bare.
type Shape string

// The shapes.
const (
	// Bare tasks have only a queue and a payload.
	Bare Shape = "bare"
	// Kinds tasks also have a task kind, which is chosen at random from five.
	Kinds Shape = "kinds"
	// Ordinary tasks have a random task kind, two labels and a trace context.
	Ordinary Shape = "ordinary"
	// Keyed tasks are like Ordinary tasks, but also have an idempotency key.
	Keyed Shape = "keyed"
	// Delayed tasks are like Ordinary tasks, but become due between an hour and 30 days after their
	// submit.
	Delayed Shape = "delayed"
)

// The labels of an ordinary task.
const (
	TenantLabel = "tenant" // a random number below Tenants
	OrderLabel  = "order"  // the task's sequence number
	Tenants     = 1000
)

const (
	minDelay = time.Hour
	maxDelay = 30 * 24 * time.Hour
)

var kinds = [...]string{"mail.send", "invoice.render", "image.resize", "order.sync", "webhook.deliver"}

// Names returns the names of all shapes, Bare first.
func Names() []string {
	return []string{string(Bare), string(Kinds), string(Ordinary), string(Keyed), string(Delayed)}
}

// Parse returns the shape with the given name, or an error that lists the names.
func Parse(name string) (Shape, error) {
	if !slices.Contains(Names(), name) {
		return "", fmt.Errorf("there is no shape %q: want %s", name, strings.Join(Names(), ","))
	}
	return Shape(name), nil
}

// HasLabels reports whether tasks of this shape have labels and a trace.
func (s Shape) HasLabels() bool { return s == Ordinary || s == Keyed || s == Delayed }

// Runs reports whether tasks of this shape become due, and therefore run, during a benchmark.
func (s Shape) Runs() bool { return s != Delayed }

// Apply sets the shape's fields of t. number must be unique to the task. Apply overwrites the
// entries of t.Labels instead of allocating a map, because load generators share the CPUs with the
// masters that they measure.
func (s Shape) Apply(t *client.Task, number uint64) {
	if s == Kinds || s.HasLabels() {
		t.Kind = kinds[rand.IntN(len(kinds))]
	}
	if !s.HasLabels() {
		return
	}
	if t.Labels == nil {
		t.Labels = make(map[string]string, 2)
	}
	t.Labels[TenantLabel] = strconv.Itoa(rand.IntN(Tenants))
	t.Labels[OrderLabel] = strconv.FormatUint(number, 10)
	var buf [64]byte
	t.Traceparent = string(appendTraceparent(buf[:0]))
	switch s {
	case Keyed:
		t.RequestID = string(strconv.AppendUint(append(appendID(buf[:0]), '-'), number, 10))
	case Delayed:
		t.Delay = minDelay + rand.N(maxDelay-minDelay)
	}
}

// appendTraceparent appends the W3C context of a new trace that is not sampled.
func appendTraceparent(b []byte) []byte {
	b = appendID(appendID(append(b, "00-"...)))
	return append(appendID(append(b, '-')), "-00"...)
}

// appendID appends 16 random hexadecimal digits, which are never all zero.
func appendID(b []byte) []byte {
	var id [8]byte
	binary.BigEndian.PutUint64(id[:], rand.Uint64()|1)
	return hex.AppendEncode(b, id[:])
}
