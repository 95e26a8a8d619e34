package rpc_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// defaultClientMaxBytes is the largest message that gRPC clients accept by default, including the
// clients of these tests.
const defaultClientMaxBytes = 4 << 20

func submitMany(t *testing.T, m *testMaster, n int, template *spec) {
	t.Helper()
	perCall := min(1000, 1000<<10/(proto.Size(template)+8))
	for n > 0 {
		count := min(n, perCall)
		if _, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: slices.Repeat([]*spec{template}, count)}); err != nil {
			t.Fatal(err)
		}
		n -= count
	}
}

// failMany submits n tasks, and has a worker fail each permanently with a different long error.
func failMany(t *testing.T, m *testMaster, n int) {
	t.Helper()
	submitMany(t, m, n, &spec{Queue: "failing"})
	resp, err := m.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
		WorkerId: "w", BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: "failing"}}, Max: uint32(n), PollSeq: 1,
	})
	if err != nil || len(resp.GetAssignments()) != n {
		t.Fatalf("got %d of %d small tasks, %v", len(resp.GetAssignments()), n, err)
	}
	var wg sync.WaitGroup
	for part := range slices.Chunk(resp.GetAssignments(), (n+31)/32) {
		wg.Go(func() {
			for _, a := range part {
				text := strings.Repeat(string(rune('a'+a.GetTask()%26))+string(rune('a'+a.GetTask()/26%26))+string(rune('a'+a.GetTask()/676%26)), 4096/3)
				_, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
					WorkerId: "w", BootId: "b", Failure: &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Error: text, Permanent: true},
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// A page ends before it exceeds the message limit, and its token continues with the next record.
func TestPagesOfLargeRecordsStayUnderMessageLimit(t *testing.T) {
	m := startMaster(t)
	labels := make(map[string]string)
	for i := range 16 {
		labels[fmt.Sprintf("label%02d", i)] = strings.Repeat("v", 256)
	}
	submitMany(t, m, 1000, &spec{Queue: "labels", Labels: labels})
	failMany(t, m, 1000)
	schedules := taskraftv1.NewScheduleServiceClient(m.conn)
	for i := range 70 {
		_, err := schedules.CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{
			Name: fmt.Sprintf("s%02d", i), Spec: &taskraftv1.ScheduleSpec{Cron: "0 0 1 1 *", Task: &spec{Payload: make([]byte, 64<<10)}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		want int
		page func(ctx context.Context, token string) (answer proto.Message, n int, next string, err error)
	}{
		{"tasks", 1000, func(ctx context.Context, token string) (proto.Message, int, string, error) {
			r, err := m.ListTasks(ctx, &taskraftv1.ListTasksRequest{Filter: "queue=labels", PageSize: 1000, PageToken: token})
			return r, len(r.GetTasks()), r.GetNextPageToken(), err
		}},
		{"dead", 1000, func(ctx context.Context, token string) (proto.Message, int, string, error) {
			r, err := m.ListDead(ctx, &taskraftv1.ListDeadRequest{PageSize: 1000, PageToken: token})
			return r, len(r.GetTasks()), r.GetNextPageToken(), err
		}},
		{"schedules", 70, func(ctx context.Context, token string) (proto.Message, int, string, error) {
			r, err := schedules.ListSchedules(ctx, &taskraftv1.ListSchedulesRequest{PageSize: 1000, PageToken: token})
			return r, len(r.GetSchedules()), r.GetNextPageToken(), err
		}},
		{"events", 1000, func(ctx context.Context, token string) (proto.Message, int, string, error) {
			r, err := m.ListEvents(ctx, &taskraftv1.ListEventsRequest{Types: []string{"dead"}, PageSize: 1000, Since: token})
			next := r.GetNext()
			if len(r.GetEvents()) == 0 {
				next = ""
			}
			return r, len(r.GetEvents()), next, err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := 0
			pages := 0
			token := ""
			for {
				answer, n, next, err := c.page(t.Context(), token)
				if err != nil {
					t.Fatalf("page %d: %v", pages+1, err)
				}
				if size := proto.Size(answer); size > defaultClientMaxBytes {
					t.Errorf("page %d has %d bytes", pages+1, size)
				}
				got += n
				pages++
				token = next
				if next == "" {
					break
				}
			}
			if got != c.want || pages < 2 {
				t.Errorf("got %d on %d pages, want %d on several", got, pages, c.want)
			}
		})
	}
}

// Every poll response fits into a message, and the tasks that do not fit are delivered later.
func TestPollDeliversAllLargeTasks(t *testing.T) {
	m := startMaster(t)
	for _, c := range []struct {
		queue           string
		tasks, payload  int
		least, assigned int // the minimum tasks in the first response, and the tasks that the first poll assigns
	}{
		{"small", 1000, 10, 1000, 1000},
		{"large", 80, 64 << 10, 50, 0},
		{"over-the-limit", 6, 1 << 20, 3, 6}, // as if accepted by a master with a higher limit
	} {
		t.Run(c.queue, func(t *testing.T) {
			for range c.tasks / min(c.tasks, max(1, 900<<10/(c.payload+64))) {
				specs := slices.Repeat([]*fsmpb.TaskSpec{{Queue: c.queue, Payload: bytes.Repeat([]byte("x"), c.payload)}}, min(c.tasks, max(1, 900<<10/(c.payload+64))))
				if _, _, err := m.node.Propose(t.Context(), &fsmpb.Command{Principal: "client:test", Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}); err != nil {
					t.Fatal(err)
				}
			}
			q, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: c.queue})
			if err != nil {
				t.Fatal(err)
			}
			want := int(q.GetQueue().GetReady())
			var held []uint64
			for seq := uint64(1); len(held) < want; seq++ {
				resp, err := m.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
					WorkerId: c.queue, BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: c.queue}}, Max: 1000, PollSeq: seq, Held: held,
					Wait: durationpb.New(0),
				})
				n := len(resp.GetAssignments())
				if err != nil || n == 0 {
					t.Fatalf("poll %d with %d of %d tasks: got %d, %v", seq, len(held), want, n, err)
				}
				for _, a := range resp.GetAssignments() {
					if slices.Contains(held, a.GetFence()) || a.GetAttempt() != 1 {
						t.Fatalf("poll %d got fence %d, attempt %d", seq, a.GetFence(), a.GetAttempt())
					}
					held = append(held, a.GetFence())
				}
				if seq > 1 {
					continue
				}
				q, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: c.queue})
				assigned := c.assigned
				if assigned == 0 {
					assigned = n
				}
				if running := int(q.GetQueue().GetRunning()); err != nil || n < c.least || running != assigned {
					t.Errorf("the first answer has %d tasks, want %d or more; %d run, want %d (%v)", n, c.least, running, assigned, err)
				}
			}
		})
	}
}

// Many large tasks arrive in several messages.
func TestStreamSplitsLargeTasksAcrossMessages(t *testing.T) {
	m := startMaster(t)
	submitMany(t, m, 80, &spec{Payload: make([]byte, 64<<10)})
	stream, err := m.Work(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	err = stream.Send(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
		WorkerId: "w", BootId: "b", Slots: 100, Queues: []*taskraftv1.QueueWeight{{Queue: "default"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for got := 0; got < 80; {
		r, err := stream.Recv()
		if err != nil {
			t.Fatalf("after %d tasks: %v", got, err)
		}
		got += len(r.GetAssignments())
	}
}

// The response lists no more invalid fencing tokens than fit into a message.
func TestHeartbeatLimitsAborts(t *testing.T) {
	m := startMaster(t)
	submit(t, m, &spec{})
	a := pullTask(t, m, "w", 1, "default")
	held := make([]uint64, 1_000_000)
	for i := range held {
		held[i] = a.GetFence() + 1 + uint64(i)
	}
	r, err := m.Heartbeat(t.Context(), &taskraftv1.HeartbeatRequest{WorkerId: "w", BootId: "w-boot", Held: held})
	if err != nil || len(r.GetAborts()) == 0 {
		t.Errorf("got %d aborts, %v", len(r.GetAborts()), err)
	}
}

// If a page ends among the push addresses at which no worker has been reached, the next page
// continues there.
func TestListWorkersContinuesAmongUncontactedAddresses(t *testing.T) {
	m := startMaster(t)
	submit(t, m, &spec{})
	pullTask(t, m, "w", 1, "default")
	for _, addr := range []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"} {
		if _, err := m.AddWorker(t.Context(), &taskraftv1.AddWorkerRequest{Push: addr}); err != nil {
			t.Fatal(err)
		}
	}
	for place, want := range map[string]int{"": 4, "+": 3, "+127.0.0.1:1": 2, "+127.0.0.1:3": 0} {
		r, err := m.ListWorkers(t.Context(), &taskraftv1.ListWorkersRequest{PageToken: base64.RawURLEncoding.EncodeToString([]byte(place))})
		if err != nil || len(r.GetWorkers()) != want || r.GetNextPageToken() != "" {
			t.Errorf("after %q: got %v, %v, want %d", place, r, err, want)
		}
	}
}
