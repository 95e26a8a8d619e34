package faktory_test

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/faktory"
)

// Faktory accepts these unusual jobs, so Taskraft must too. A worker gets their fields as they were
// pushed.
func TestUnusualJobsRoundTrip(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c, _ := m.dial(t)
	hello, _ := json.Marshal(map[string]any{
		"wid": "_web/1 " + strings.Repeat("é", 50), "hostname": strings.Repeat("h", 300), "v": 3,
		"labels": append(strings.Fields("a b c d e f g h i j k l m"), "", strings.Repeat("l", 99)),
	})
	c.expect("+OK", "HELLO "+string(hello))
	for i, fields := range []string{
		`"queue":"highPriority"`, `"queue":"_low"`, `"queue":"` + strings.Repeat("Q", 80) + `"`,
		`"jid":"` + strings.Repeat("j", 300) + `"`, `"jid":"two\nlines"`, `"jid":"taskraft-1"`, `"jobtype":"` + strings.Repeat("T", 200) + `\t"`,
		`"reserve_for":30`, `"reserve_for":-1`, `"retry":5000000000`, `"priority":10`, `"priority":"high"`,
		`"custom":{"expires_at":4102444800}`, `"custom":{"expires_at":"never"}`, `"custom":{"expires_at":"2999-01-01T00:00:00Z"}`,
		`"custom":{"bid":null}`, `"custom":{"bid":17,"unique_until":3,"wrapped":[]}`, `"custom":null`,
	} {
		pushed := map[string]any{"jid": fmt.Sprintf("as-it-is-%d", i), "jobtype": "Report", "args": []any{1.0}, "queue": "default"}
		if err := json.Unmarshal([]byte("{"+fields+"}"), &pushed); err != nil {
			t.Fatal(err)
		}
		line, _ := json.Marshal(pushed)
		c.expect("+OK", "PUSH "+string(line))
		got := c.fetch("highpriority Reports no:such " + pushed["queue"].(string))
		for name, want := range pushed {
			if diff := cmp.Diff(want, got[name]); diff != "" {
				t.Errorf("%s: %s (-pushed +fetched):\n%s", fields, name, diff)
			}
		}
		line, _ = json.Marshal(map[string]any{"jid": pushed["jid"]})
		c.expect("+OK", "ACK "+string(line))
	}
	for i := range 2 {
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":"not-unique-%d","jobtype":"a","args":[],"queue":"Twice","custom":{"unique_for":false}}`, i))
	}
	c.expect("+OK", `PUSH {"jid":"in-ten-years","jobtype":"a","args":[],"at":"2999-01-01T00:00:00Z"}`,
		`PUSH {"jid":"too-late","jobtype":"a","args":[],"custom":{"expires_at":"2001-01-01T00:00:00Z"}}`, "QUEUE resume Nowhere", "QUEUE REMOVE nowhere")
	eventually(t, "CANCELLED", func() string { return m.newestTask(t, "label.jid=too-late").GetState().String() })
	soon := time.Now().Add(time.Second).Format(time.RFC3339Nano)
	c.expect("+OK", `PUSH {"jid":"due-too-late","jobtype":"a","args":[],"at":"2999-01-01T00:00:00Z","custom":{"expires_at":"`+soon+`"}}`)
	eventually(t, "CANCELLED", func() string { return m.newestTask(t, "label.jid=due-too-late").GetState().String() })
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprint("q", i))
	}
	if j := c.fetch(strings.Join(many, " ") + " Twice"); j["queue"] != "Twice" {
		t.Errorf("from 101 queues: %v", j)
	}
	var info struct{ Faktory map[string]any }
	if err := json.Unmarshal([]byte(c.do("INFO")), &info); err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(info.Faktory)
	for _, want := range []string{"Twice:1", "sets:map[dead:0 retries:0 scheduled:1 working:1]", "Busy:map[size:1]", "Workers:map[size:1]"} {
		if !strings.Contains(got, want) {
			t.Errorf("INFO has no %s: %s", want, got)
		}
	}
	c.expect(`{"state":"quiet"}`, `BEAT {"wid":"other","current_state":"quiet"}`)
}

// The kind of an ActiveJob is its class, and its worker still gets the wrapper.
func TestActiveJob(t *testing.T) {
	const wrapper = "ActiveJob::QueueAdapters::FaktoryAdapter::JobWrapper"
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "rails")
	for class, kind := range map[string]string{"ReportJob": "ReportJob", "ActionMailer::MailDeliveryJob": "UserMailer#welcome"} {
		jid := fmt.Sprint("active-job-", len(class))
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":%q,"jobtype":%q,"custom":{"wrapped":%q}, "args": [{"arguments": ["UserMailer","welcome",{}]}]}`, jid, wrapper, class))
		if got := m.newestTask(t, "label.jid="+jid).GetSpec().GetKind(); got != kind {
			t.Errorf("the kind is %s, want %s", got, kind)
		}
		if j := c.fetch("default"); j["jobtype"] != wrapper {
			t.Errorf("fetched %v", j)
		}
		c.expect("+OK", `FAIL {"jid":"`+jid+`"}`, `MUTATE {"cmd":"kill","target":"retries","filter":{"jobtype":"`+wrapper+`","regexp":"*\"args\":\\[{*"}}`)
		if got := m.newestTask(t, "label.jid="+jid).GetState(); got != taskraftv1.TaskState_DEAD {
			t.Errorf("after MUTATE it is %v", got)
		}
	}
}

// A connected process keeps its job whether or not it sends BEAT. A crashed process loses its job.
func TestBusyWorkerKeepsItsJob(t *testing.T) {
	m := startMasters(t, 1, func(c *faktory.Config) { c.Silence = time.Second })[0]
	busy := m.dialWorker(t, "busy")
	crashes := m.dialWorker(t, "crashes")
	brief := m.dialWorker(t, "brief")
	next := m.dialWorker(t, "next")
	for wid, c := range map[string]*testClient{"busy": busy, "crashes": crashes, "brief": brief} {
		next.expect("+OK", `PUSH {"jid":"job-of-`+wid+`","jobtype":"a","args":[],"reserve_for":3600}`)
		c.fetch("default")
	}
	busy.expect("+OK", `BEAT {"wid":"busy"}`)
	brief.Close() // this process opens a connection for each command
	m.dialWorker(t, "brief").expect("+OK", `BEAT {"wid":"brief"}`, "END")
	crashes.expect("+OK", `BEAT {"wid":"crashes"}`)
	crashes.Close()
	eventually(t, "job-of-crashes", func() string { return fmt.Sprint(next.fetch("default")["jid"]) })
	if j := next.fetch("default"); j != nil {
		t.Errorf("a second worker got %v", j)
	}
	busy.expect("+OK", `ACK {"jid":"job-of-busy"}`)
}

// A report is rejected once its job has timed out or another worker has received the job.
func TestLateReportIsRejected(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	queues := taskraftv1.NewQueueServiceClient(m.api)
	if _, err := queues.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{
		Name: "brief", UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"timeout"}}, Settings: &taskraftv1.QueueSettings{Timeout: durationpb.New(time.Millisecond)},
	}); err != nil {
		t.Fatal(err)
	}
	first, second := m.dialWorker(t, "first"), m.dialWorker(t, "second")
	first.expect("+OK", `PUSH {"jid":"timed-out","jobtype":"a","args":[],"queue":"brief"}`)
	first.fetch("brief")
	eventually(t, "false", func() string {
		return fmt.Sprint(m.newestTask(t, "label.jid=timed-out").GetState() == taskraftv1.TaskState_RUNNING)
	})
	first.expect("-ERR", `ACK {"jid":"timed-out"}`)

	first.expect("+OK", `PUSH {"jid":"passed-on","jobtype":"a","args":[]}`)
	first.fetch("default")
	if _, err := taskraftv1.NewWorkerServiceClient(m.api).RemoveWorker(t.Context(), &taskraftv1.RemoveWorkerRequest{WorkerId: "first@n1", Force: true}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "passed-on", func() string { return fmt.Sprint(second.fetch("default")["jid"]) })
	first.expect("-ERR", `ACK {"jid":"passed-on"}`, `ACK {"jid":"passed-on"}`, `FAIL {"jid":"passed-on"}`)
	if got := m.newestTask(t, "label.jid=passed-on").GetState(); got != taskraftv1.TaskState_RUNNING {
		t.Errorf("after late reports it is %v", got)
	}
	second.expect("+OK", `ACK {"jid":"passed-on"}`)
	first.expect("-ERR job passed-on is no longer reserved", `ACK {"jid":"passed-on"}`)
}

// A line full of tiny values is rejected before the values are decoded.
func TestLongListsTakeLittleMemory(t *testing.T) {
	c := startMasters(t, 1, nil)[0].dialWorker(t, "floods")
	zeros := strings.Repeat("0,", 2_000_000) + "0"
	texts := strings.Repeat(`"",`, 1_300_000) + `""`
	job := `{"jid":"12345678","jobtype":"a","args":[` + zeros + `]}`
	for line, want := range map[string]string{
		"PUSH " + job:           "-ERR the job has 4000",
		"PUSHB [" + job + "]":   `{"12345678":"the job has`,
		"PUSHB [" + zeros + "]": "-ERR PUSHB: got too many jobs",
		`FAIL {"jid":"12345678","backtrace":[` + texts + `]}`:                     "-ERR no job",
		`MUTATE {"cmd":"kill","target":"dead","filter":{"jids":[` + texts + `]}}`: "-ERR MUTATE: filter",
		"FETCH " + strings.Repeat("q ", 2_000_000):                                "-ERR FETCH: got 4000000 bytes",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.expect(want, line)
		runtime.ReadMemStats(&after)
		if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 80 {
			t.Errorf("%.30s allocated %d MiB", line, n)
		}
	}
}

// Faktory stores scheduled jobs and retries outside their queue, so they survive QUEUE REMOVE.
// Removing a paused queue resumes it.
func TestQueueRemove(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "worker-a")
	push := func(jid, more string) string {
		return `PUSH {"jid":"` + jid + `","jobtype":"a","args":[],` + more + `}`
	}
	c.expect("+OK", push("enqueued", `"queue":"Mail"`), push("next-year", `"queue":"Mail","at":"2999-01-01T00:00:00Z"`),
		push("elsewhere", `"queue":"other"`), "QUEUE PAUSE Mail", "QUEUE REMOVE Mail oth* other,x")
	state := func(jid string) string { return m.newestTask(t, "label.jid="+jid).GetState().String() }
	eventually(t, "CANCELLED", func() string { return state("enqueued") })
	if got := state("next-year") + " " + state("elsewhere"); got != "SCHEDULED READY" {
		t.Fatalf("the other jobs are %s", got)
	}
	c.expect("+OK", push("afterwards", `"queue":"Mail"`))
	if j := c.fetch("Mail"); j["jid"] != "afterwards" {
		t.Errorf("fetched %v", j)
	}
}

// A filter selects by the job's type, and not by the kind that jobs of different types can share.
func TestMutateByType(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "worker-a")
	const later = `"args":[],"at":"2999-01-01T00:00:00Z"}`
	c.expect("+OK", `PUSH {"jid":"plain-job","jobtype":"Report",`+later,
		`PUSH {"jid":"active-job","jobtype":"ActiveJob::QueueAdapters::FaktoryAdapter::JobWrapper","custom":{"wrapped":"Report"},`+later,
		`MUTATE {"cmd":"discard","target":"scheduled","filter":{"jobtype":"Report"}}`)
	for jid, want := range map[string]string{"plain-job": "CANCELLED", "active-job": "SCHEDULED"} {
		if got := m.newestTask(t, "label.jid="+jid).GetState().String(); got != want {
			t.Errorf("%s is %s, want %s", jid, got, want)
		}
	}
}
