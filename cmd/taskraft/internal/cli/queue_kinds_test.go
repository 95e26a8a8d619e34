package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
)

func TestQueueKinds(t *testing.T) {
	m, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	do := func(code int, line string) (out, notes string) {
		t.Helper()
		r := run(t, append([]string{"--masters", m.Addrs()[0]}, strings.Fields(line)...)...)
		r.wantCode(t, code)
		return r.out, r.errOut
	}
	conn, err := grpc.NewClient(m.Addrs()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// Each attempt keeps running, so the attempt that starts first has the most run time.
	for _, task := range []struct{ queue, flags string }{{"video", "--kind encode"}, {"mail", "--payload hello"}} {
		do(exit.OK, "submit --queue "+task.queue+" "+task.flags)
		poll := &taskraftv1.RequestTaskRequest{WorkerId: task.queue, BootId: "b", PollSeq: 1, Max: 1, Queues: []*taskraftv1.QueueWeight{{Queue: task.queue}}}
		if _, err := taskraftv1.NewWorkerServiceClient(conn).RequestTask(t.Context(), poll); err != nil {
			t.Fatal(err)
		}
	}

	out, notes := do(exit.OK, "queue kinds --window 5m")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 3 || !strings.Contains(lines[0], "~RUN P95") || !strings.Contains(lines[1], "encode") || !strings.Contains(lines[2], "(no kind)") {
		t.Errorf("the table:\n%s", out)
	}
	if !strings.Contains(notes, "Covers only the last") || !strings.Contains(notes, "of 5m") || !strings.Contains(notes, "approximate") {
		t.Errorf("the notes: %s", notes)
	}

	out, _ = do(exit.OK, "queue kinds video -o json")
	var report struct {
		Window, Covered string
		Kinds           []struct {
			Kind  string
			Share float64
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Window != "3600s" || report.Covered == "" || len(report.Kinds) != 1 || report.Kinds[0].Share != 1 {
		t.Errorf("JSON: %v\n%s", err, out)
	}
	if _, notes := do(exit.OK, "queue kinds vidoe"); !strings.Contains(notes, "did you mean video?") {
		t.Errorf("an unknown queue: %s", notes)
	}
	do(exit.Usage, "queue kinds --window 2h")
	do(exit.Usage, "queue kinds mail video")

	// Scripts read released columns by position, so new columns come last.
	out, _ = do(exit.OK, "queue list -o wide")
	if head, _, _ := strings.Cut(out, "\n"); !strings.HasSuffix(strings.Join(strings.Fields(head), " "), "TRIMMED OLDEST READY RETRYING") {
		t.Errorf("queue list: %s", head)
	}
}
