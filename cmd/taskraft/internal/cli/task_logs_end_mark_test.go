package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
)

// A new leader has output without an end mark if the old leader crashed before it replicated the
// last chunks.
func TestLogsReportAMissingEndMark(t *testing.T) {
	m := tasktest.Start(t)
	conn, err := grpc.NewClient(m.Addrs()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	workers := v1.NewWorkerServiceClient(conn)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	do := func(line string) runResult { return run(t, append(strings.Fields(line), "--masters", m.Addrs()[0])...) }
	do("queue set unstored --keep-output 0B").wantCode(t, exit.OK)
	var polls uint64
	for i, tt := range []struct {
		queue string
		ends  []bool // whether each attempt's output has an end mark
		lost  int    // the attempt whose missing mark is reported; 0 for none
	}{
		{"q", []bool{true}, 0},
		{"q", []bool{false}, 1},
		{"q", []bool{true, true}, 0},
		{"q", []bool{false, true}, 1},
		{"q", []bool{true, false}, 2},
		{"unstored", []bool{true, true}, 0},
	} {
		id := uint64(i + 1)
		do("submit --kind k --backoff 1ms,1ms --queue "+tt.queue).wantCode(t, exit.OK)
		for n, end := range tt.ends {
			var fence uint64
			for fence == 0 {
				polls++
				got, err := workers.RequestTask(t.Context(), &v1.RequestTaskRequest{
					WorkerId: "w", BootId: "b", Queues: []*v1.QueueWeight{{Queue: tt.queue}}, Slots: 1, Max: 1, PollSeq: polls, Wait: durationpb.New(time.Second),
				})
				must(nil, err)
				for _, a := range got.GetAssignments() {
					fence = a.GetFence()
				}
			}
			chunks := []*v1.OutputChunk{{Task: id, Fence: fence, Stream: v1.OutputStream_STDOUT, Data: []byte("line\n")}}
			if end {
				chunks = append(chunks, &v1.OutputChunk{Task: id, Fence: fence, Offset: 5, End: true})
			}
			must(workers.WriteOutput(t.Context(), &v1.WriteOutputRequest{WorkerId: "w", BootId: "b", Output: chunks}))
			if n == 0 { // a running attempt has no end mark yet
				do(fmt.Sprint("task logs ", id)).wantCode(t, exit.OK)
			}
			if n+1 < len(tt.ends) {
				must(workers.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "w", BootId: "b", Failure: &v1.Failure{Task: id, Fence: fence, Error: "no"}}))
			} else {
				must(workers.CompleteTask(t.Context(), &v1.CompleteTaskRequest{WorkerId: "w", BootId: "b", Completion: &v1.Completion{Task: id, Fence: fence}}))
			}
		}
		for _, flags := range []string{"", "-f", "--stale"} {
			r := do(fmt.Sprint("task logs ", id, " ", flags))
			if tt.lost == 0 {
				r.wantCode(t, exit.OK)
			} else {
				r.wantCode(t, exit.OK, fmt.Sprintf("attempt %d: its end is not marked, so output after the first 5 bytes may be lost", tt.lost))
			}
		}
	}
}
