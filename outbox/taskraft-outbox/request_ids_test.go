package main

import (
	"context"
	"database/sql"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/outbox"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newInterceptedClient returns a client whose unary calls pass through an interceptor.
func newInterceptedClient(t *testing.T, c *localcluster.Cluster, interceptor grpc.UnaryClientInterceptor) *client.Client {
	t.Helper()
	api, err := client.New(client.Config{Masters: c.Addrs(), DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(interceptor)}})
	must(t, err)
	t.Cleanup(func() { must(t, api.Close()) })
	return api
}

// newOutboxWithOneRow returns an SQLite outbox that holds one task.
func newOutboxWithOneRow(t *testing.T) (*sql.DB, outbox.Dialect) {
	t.Helper()
	db, d := connect(t, databases["sqlite"](t))
	inTransaction(t, db, true, func(tx *sql.Tx) { must(t, d.Submit(t.Context(), tx, client.Task{Kind: "once"})) })
	return db, d
}

func countTasks(t *testing.T, api *client.Client) (n int) {
	t.Helper()
	for _, err := range api.List(t.Context(), "kind=once", client.WithLinearizable()) {
		must(t, err)
		n++
	}
	return n
}

// TestLateSubmitCreatesNoDuplicate stops a relay while its submit is in flight. The submit arrives
// after another relay has submitted the row and freed its id, and must not create a second task.
func TestLateSubmitCreatesNoDuplicate(t *testing.T) {
	c, api := startCluster(t)
	db, d := newOutboxWithOneRow(t)
	ctx, end := context.WithCancel(t.Context())
	var once sync.Once
	var arrive func() error
	hangs := newInterceptedClient(t, c, func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method != taskraftv1.TaskService_SubmitTasks_FullMethodName {
			return next(ctx, method, req, reply, conn, opts...)
		}
		once.Do(func() {
			sent := proto.CloneOf(req.(*taskraftv1.SubmitTasksRequest))
			arrive = func() error {
				return next(t.Context(), method, sent, new(taskraftv1.SubmitTasksResponse), conn, opts...)
			}
			end()
		})
		<-ctx.Done()
		return ctx.Err()
	})
	must(t, outbox.Relay(ctx, outbox.Config{DB: db, Dialect: d, Client: hangs}))
	if arrive == nil || countRows(t, db, unsentRows) != 1 {
		t.Fatal("the first relay has not sent the row, or not given it back")
	}

	startRelay(t, db, d, api)
	must(t, localcluster.Poll(timeoutContext(t, time.Minute), 50*time.Millisecond, "the outbox is empty", func() bool { return countRows(t, db, allRows) == 0 }))
	if n := countRequestIDs(t, c); n != 0 {
		t.Errorf("the masters remember %d request ids, want none", n)
	}
	if err := arrive(); leaderconn.Reason(err) != reason.TooLate {
		t.Errorf("the late submit: %v, want it refused with %s", err, reason.TooLate)
	}
	if n := countTasks(t, api); n != 1 {
		t.Error(invariant.Violation("S3", "the row made %d tasks, want 1", n))
	}
}
