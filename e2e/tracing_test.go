package e2e

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// traceCollector is an OpenTelemetry collector that stores the spans it receives.
type traceCollector struct {
	collector.UnimplementedTraceServiceServer
	mu    sync.Mutex
	spans []exportedSpan
}

// exportedSpan is a span, with the service name and instance id of the process that exported it.
type exportedSpan struct {
	*otlp.Span
	exporter string
}

// startTraceCollector starts a collector, and sets the environment so that every process that the
// test starts exports to it.
func startTraceCollector(t *testing.T) *traceCollector {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	c, server := new(traceCollector), grpc.NewServer()
	collector.RegisterTraceServiceServer(server, c)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		must(t, <-served)
	})
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+l.Addr().String())
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "50") // ms
	return c
}

// Export implements the collector's service.
func (c *traceCollector) Export(_ context.Context, req *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range req.GetResourceSpans() {
		var exporter []string
		for _, key := range []string{"service.name", "service.instance.id"} {
			for _, a := range r.GetResource().GetAttributes() {
				if a.GetKey() == key {
					exporter = append(exporter, a.GetValue().GetStringValue())
				}
			}
		}
		for _, s := range r.GetScopeSpans() {
			for _, span := range s.GetSpans() {
				c.spans = append(c.spans, exportedSpan{span, strings.Join(exporter, " ")})
			}
		}
	}
	return &collector.ExportTraceServiceResponse{}, nil
}

// spansInTrace returns the spans with the given trace id, which is in hexadecimal.
func (c *traceCollector) spansInTrace(trace string) []exportedSpan {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.spans), func(s exportedSpan) bool { return hex.EncodeToString(s.GetTraceId()) != trace })
}

// awaitSpans waits until a trace has at least n spans with the given name, and returns them.
func (c *traceCollector) awaitSpans(ctx context.Context, t *testing.T, trace, name string, n int) []exportedSpan {
	t.Helper()
	var named []exportedSpan
	err := localcluster.Poll(ctx, 10*time.Millisecond, fmt.Sprintf("%d of %s in trace %s", n, name, trace), func() bool {
		named = slices.DeleteFunc(c.spansInTrace(trace), func(s exportedSpan) bool { return s.GetName() != name })
		return len(named) >= n
	})
	if err != nil {
		t.Fatalf("%v; there are:\n%s", err, formatSpanTree(c.spansInTrace(trace), ""))
	}
	return named
}

// formatSpanTree returns the descendants of a span as an indented tree, each with its service name.
func formatSpanTree(spans []exportedSpan, parent string) string {
	var b strings.Builder
	var draw func(parent, indent string)
	draw = func(parent, indent string) {
		var children []exportedSpan
		for _, s := range spans {
			if hex.EncodeToString(s.GetParentSpanId()) == parent {
				children = append(children, s)
			}
		}
		slices.SortStableFunc(children, func(a, b exportedSpan) int { return int(a.GetStartTimeUnixNano()) - int(b.GetStartTimeUnixNano()) })
		slices.SortStableFunc(children, func(a, b exportedSpan) int { return -strings.Compare(a.GetName(), b.GetName()) })
		for _, s := range children {
			service, _, _ := strings.Cut(s.exporter, " ")
			fmt.Fprintf(&b, "%s%s %s\n", indent, s.GetName(), service)
			draw(hex.EncodeToString(s.GetSpanId()), indent+"  ")
		}
	}
	draw(parent, "")
	return b.String()
}

const (
	callerTraceID     = "4bf92f3577b34da6a3ce929d0e0e4736"
	callerSpanID      = "00f067aa0ba902b7"
	callerTraceparent = "00-" + callerTraceID + "-" + callerSpanID + "-01"
)

// TestNestedSubmitJoinsCallersTrace runs a task whose program submits another task. All spans of
// the client, the master and the worker must belong to the trace that the caller passed in
// TRACEPARENT.
func TestNestedSubmitJoinsCallersTrace(t *testing.T) {
	traces := startTraceCollector(t)
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	t.Setenv("TRACEPARENT", callerTraceparent)
	script := fmt.Sprintf("echo $TRACEPARENT; OTEL_EXPORTER_OTLP_ENDPOINT=%s %s submit --masters %s -- true",
		os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT"), c.Binary(), strings.Join(c.Addrs(), ","))
	first := startCLI(ctx, t, c, "submit", "--wait", "--", "sh", "-c", script)
	if code := first.waitExitCode(t); code != 0 {
		t.Fatalf("exit code %d: %s", code, first.stderr.String())
	}
	traces.awaitSpans(ctx, t, callerTraceID, "taskraft.attempt", 2)
	traces.awaitSpans(ctx, t, callerTraceID, "taskraft.run", 2)
	want := `taskraft.submit taskraft-client
  taskraft.accept taskraft-master
    taskraft.wait taskraft-master
    taskraft.attempt taskraft-master
      taskraft.run taskraft-worker
        taskraft.submit taskraft-client
          taskraft.accept taskraft-master
            taskraft.wait taskraft-master
            taskraft.attempt taskraft-master
              taskraft.run taskraft-worker
`
	if got := formatSpanTree(traces.spansInTrace(callerTraceID), callerSpanID); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	run := traces.awaitSpans(ctx, t, callerTraceID, "taskraft.run", 2)
	slices.SortFunc(run, func(a, b exportedSpan) int { return int(a.GetStartTimeUnixNano()) - int(b.GetStartTimeUnixNano()) })
	if got, want := first.stdout.String(), "00-"+callerTraceID+"-"+hex.EncodeToString(run[0].GetSpanId())+"-01\n"; !strings.HasPrefix(got, want) {
		t.Errorf("the program's TRACEPARENT is %q, want %q", got, want)
	}
}

// TestTraceOverALeaderKill submits a task over HTTP to a follower, and kills the leader that
// accepted and assigned it while it is running. The first attempt then fails. The next leader must
// export both attempts in the same trace, with span ids that match those that were sent to the
// worker.
func TestTraceOverALeaderKill(t *testing.T) {
	traces := startTraceCollector(t)
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	leader, err := c.Leader(ctx)
	must(t, err)
	others, err := c.Followers(ctx)
	must(t, err)

	gate := filepath.Join(c.Dir(), "gate")
	script := fmt.Sprintf(`touch %[1]s.begun; while [ ! -e %[1]s ]; do sleep 0.01; done; [ $TASKRAFT_ATTEMPT != 1 ]`, gate)
	body, err := json.Marshal(map[string]any{"cmd": "sh -c '" + script + "'", "backoff": map[string]string{"base": "0.001s"}})
	must(t, err)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+others[0].HTTP+"/tasks", bytes.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Traceparent", callerTraceparent)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	must(t, resp.Body.Close())
	if resp.StatusCode != http.StatusCreated {
		t.Fatalf("POST /tasks: %s", resp.Status)
	}
	accepted := traces.awaitSpans(ctx, t, callerTraceID, "taskraft.accept", 1)[0]
	traces.awaitSpans(ctx, t, callerTraceID, "taskraft.wait", 1)
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "the task runs", func() bool {
		_, err := os.Stat(gate + ".begun")
		return err == nil
	}))
	must(t, leader.Kill())
	next, err := c.NextLeader(ctx, leader)
	must(t, err)
	must(t, os.WriteFile(gate, nil, 0o600))

	attempts := traces.awaitSpans(ctx, t, callerTraceID, "taskraft.attempt", 2)
	traces.awaitSpans(ctx, t, callerTraceID, "taskraft.run", 2)
	for _, a := range attempts {
		if a.exporter != "taskraft-master "+next.Name {
			t.Errorf("the end of an attempt is exported by %s, want %s", a.exporter, next.Name)
		}
	}
	if accepted.exporter != "taskraft-master "+leader.Name {
		t.Errorf("the submit is exported by %s, want %s", accepted.exporter, leader.Name)
	}
	want := `taskraft.accept taskraft-master
  taskraft.wait taskraft-master
  taskraft.wait taskraft-master
  taskraft.attempt taskraft-master
    taskraft.run taskraft-worker
  taskraft.attempt taskraft-master
    taskraft.run taskraft-worker
`
	if got := formatSpanTree(traces.spansInTrace(callerTraceID), callerSpanID); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestTracingPage runs the commands of docs/operate/tracing.md.
func TestTracingPage(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs/operate/tracing.md"))
	must(t, err)
	block := testedBlockPattern.FindSubmatch(text)
	if block == nil {
		t.Fatal("docs/operate/tracing.md has no block of tested commands")
	}
	traces := startTraceCollector(t)
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	cmd := exec.CommandContext(ctx, "bash", "-euxo", "pipefail")
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","), "PATH="+c.Dir()+":"+os.Getenv("PATH"))
	must(t, os.Symlink(c.Binary(), filepath.Join(c.Dir(), "taskraft")))
	cmd.Dir, cmd.Stdin = c.Dir(), bytes.NewReader(block[1])
	out, err := cmd.Output()
	must(t, err)
	if !strings.HasPrefix(string(out), "00-"+callerTraceID+"-") {
		t.Errorf("the program's TRACEPARENT is %q", out)
	}
	traces.awaitSpans(ctx, t, callerTraceID, "taskraft.run", 1)
}

// TestInvalidTracingSettingsOnlyWarn checks that the CLI warns about unsupported OpenTelemetry
// variables but still works. It must also work if the collector is unreachable.
func TestInvalidTracingSettingsOnlyWarn(t *testing.T) {
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	for _, tt := range []struct{ name, value, wantWarning string }{
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "ftp://127.0.0.1:4317", "http or https"},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "carrier/pigeon", "grpc, http/protobuf or http/json"},
		{"OTEL_TRACES_EXPORTER", "zipkin", "otlp or none"},
	} {
		t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
		t.Setenv(tt.name, tt.value)
		l := startCLI(ctx, t, c, "submit", "--", "true")
		if code := l.waitExitCode(t); code != 0 || l.stdout.String() == "" || !strings.Contains(l.stderr.String(), tt.name) || !strings.Contains(l.stderr.String(), tt.wantWarning) {
			t.Errorf("%s=%s: exit code %d, %q", tt.name, tt.value, code, l.stderr.String())
		}
		must(t, os.Unsetenv(tt.name))
	}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1") // nothing listens there
	l := startCLI(ctx, t, c, "submit", "--", "true")
	if code := l.waitExitCode(t); code != 0 || l.stdout.String() == "" {
		t.Errorf("without a collector: exit code %d, %q", code, l.stderr.String())
	}
	t.Logf("without a collector it says %q", l.stderr.String())
}
