package rpc_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// wantRetryDelay fails the test unless err is an OVERLOADED status with a retry delay of more than
// minDelay.
func wantRetryDelay(t *testing.T, err error, minDelay time.Duration) {
	t.Helper()
	wantStatus(t, err, codes.ResourceExhausted, reason.Overloaded, "")
	var waits []time.Duration
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			waits = append(waits, info.GetRetryDelay().AsDuration())
		}
	}
	if len(waits) != 1 || waits[0] <= minDelay {
		t.Errorf("%v asks for pauses of %v, want one of more than %s", err, waits, minDelay)
	}
}

// All submits with a token count against one rate limit, whichever method they use. The limits here
// take hours to recover, so a slow machine does not affect the test.
func TestTokenRateCoversAllSubmitMethods(t *testing.T) {
	k := startKeyedMaster(t)
	ctx := t.Context()
	limited := func(name string) *testMaster {
		resp, err := k.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: name, May: []string{"submit"}, Rate: 1})
		if err != nil || resp.GetToken().GetRate() != 1 {
			t.Fatal(resp, err)
		}
		return k.dialWithBearer(resp.GetSecret())
	}
	spec := func() *taskraftv1.TaskSpec { return &taskraftv1.TaskSpec{Queue: "q", Kind: "k"} }
	batch := func(m *testMaster, messages, tasks int) error {
		stream, err := m.SubmitBatch(ctx)
		if err != nil {
			return err
		}
		for range messages {
			req := &taskraftv1.SubmitBatchRequest{}
			for range tasks {
				req.Tasks = append(req.Tasks, spec())
			}
			if stream.Send(req) != nil {
				break // CloseAndRecv returns the error
			}
		}
		_, err = stream.CloseAndRecv()
		return err
	}
	for name, submit := range map[string]func(m *testMaster) error{
		"a-batch": func(m *testMaster) error { return batch(m, 10, 1000) },
		"tasks-and-followers": func(m *testMaster) error {
			req := &taskraftv1.SubmitTasksRequest{}
			for range 1000 {
				s := spec()
				for range 5 {
					s.OnSuccess = append(s.OnSuccess, spec())
					s.OnDead = append(s.OnDead, spec())
				}
				req.Tasks = append(req.Tasks, s)
			}
			_, err := m.SubmitTasks(ctx, req)
			return err
		},
	} {
		m := limited(name)
		if err := submit(m); err != nil {
			t.Errorf("%s at first: %v", name, err)
			continue
		}
		_, err := m.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: spec()})
		wantRetryDelay(t, err, 2*time.Hour)
		_, err = m.SubmitTasks(ctx, &taskraftv1.SubmitTasksRequest{Tasks: []*taskraftv1.TaskSpec{spec()}})
		wantRetryDelay(t, err, 2*time.Hour)
		wantRetryDelay(t, batch(m, 1, 1), 2*time.Hour)

		if _, err := k.UpdateToken(ctx, &taskraftv1.UpdateTokenRequest{Name: name, AnyRate: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := m.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: spec()}); err != nil {
			t.Errorf("%s, without its rate: %v", name, err)
		}
	}
	if _, err := k.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: "x", May: []string{"submit"}, Rate: 2_000_000}); err == nil {
		t.Error("a rate of 2,000,000 was accepted")
	}
	_, err := k.UpdateToken(ctx, &taskraftv1.UpdateTokenRequest{Name: "a-batch", Rate: 1, AnyRate: true})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "any_rate")
}

// The SDK waits for the rate limit automatically, and loses no task.
func TestClientWaitsForTokenRate(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	k := startKeyedMaster(t)
	resp, err := k.CreateToken(t.Context(), &taskraftv1.CreateTokenRequest{Name: "ci", May: []string{"submit"}, Rate: 20})
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Masters: []string{k.addr}, Token: resp.GetSecret()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	began := time.Now()
	for i := range 50 {
		if _, err := c.Submit(t.Context(), client.Task{Queue: "q", Kind: "k", RequestID: fmt.Sprint("ci-", i)}); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took < time.Second+400*time.Millisecond {
		t.Errorf("50 tasks at 20/s took %s, want 1.5s", took)
	}
}
