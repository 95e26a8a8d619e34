package worker_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// partitionableLink simulates a network partition. While it is partitioned, its connections block
// but stay open.
type partitionableLink struct {
	mu        sync.Mutex
	connected chan struct{} // closed while there is no partition
}

func (c *partitionableLink) partition() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connected = make(chan struct{})
}

func (c *partitionableLink) heal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.connected)
}

func (c *partitionableLink) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	return &linkConn{Conn: conn, link: c, closed: make(chan struct{})}, err
}

type linkConn struct {
	net.Conn
	link   *partitionableLink
	once   sync.Once
	closed chan struct{}
}

func (c *linkConn) waitConnected() {
	c.link.mu.Lock()
	connected := c.link.connected
	c.link.mu.Unlock()
	select {
	case <-connected:
	case <-c.closed:
	}
}

func (c *linkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.waitConnected()
	return n, err
}

func (c *linkConn) Write(p []byte) (int, error) {
	c.waitConnected()
	return c.Conn.Write(p)
}

func (c *linkConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// With self-fencing, a partitioned worker stops its execution before another worker starts the next
// one (S7). Without it, the execution continues, and its late result is rejected.
func TestSelfFencedExecutionsDoNotOverlap(t *testing.T) {
	for _, fenced := range []bool{true, false} {
		name := "goes on"
		if fenced {
			name = "self fence"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := tasktest.Start(t)
			if _, err := m.Client().UpdateQueue(t.Context(), "q", client.QueueSettings{MaxRunning: 8, SelfFence: fenced}); err != nil {
				t.Fatal(err)
			}
			line := &partitionableLink{connected: make(chan struct{})}
			line.heal()
			began := make(chan struct{})
			ended := make(chan time.Time, 1)
			next := make(chan time.Time, 1)
			settled := make(chan worker.Settled, 1)
			m.Work(worker.Config{
				ID: "cut", Slots: 1, TTL: time.Second, Queues: []worker.Queue{{Name: "q"}},
				DialOptions: []grpc.DialOption{grpc.WithContextDialer(line.dial)},
				OnOutcome:   func(s worker.Settled) { settled <- s },
				Default: func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
					close(began)
					<-ctx.Done()
					ended <- time.Now()
					if fenced != errors.Is(context.Cause(ctx), worker.ErrSelfFenced) {
						t.Errorf("the execution ended with %v", context.Cause(ctx))
					}
					return worker.Result{Data: []byte("late")}, nil
				},
			})
			r, err := m.Client().Submit(t.Context(), client.Task{Queue: "q"})
			if err != nil {
				t.Fatal(err)
			}
			<-began
			line.partition()
			m.Work(worker.Config{ID: "whole", Slots: 1, Queues: []worker.Queue{{Name: "q"}}, Default: func(context.Context, *worker.Task) (worker.Result, error) {
				next <- time.Now()
				return worker.Result{Data: []byte("in time")}, nil
			}})
			got, err := m.Client().Wait(t.Context(), r.ID)
			if err != nil || string(got.GetResult()) != "in time" {
				t.Fatalf("the task ended as %v (%v)", got, err)
			}
			line.heal()
			second, first := <-next, <-ended
			if first.Before(second) != fenced {
				t.Errorf("the first execution ended %v after the second began", first.Sub(second))
			}
			if s := <-settled; s.Outcome.String() != "ALREADY_TERMINAL" {
				t.Errorf("the late result is answered %v", s.Outcome)
			}
		})
	}
}
