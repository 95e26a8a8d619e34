package faktory_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A job is pushed, fetched and reported on as Faktory's specification describes.
func TestJobLifecycle(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c, hi := m.dial(t)
	if hi != `+HI {"v":2}` {
		t.Errorf("greeted with %q", hi)
	}
	c.expect("-ERR the first command is HELLO", "INFO")
	c = m.dialWorker(t, "life-1")
	c.expect("+OK", `PUSH {"jid":"0123456789","jobtype":"Send","args":[1,"é",{"a":null}],"custom":{"rate":1.50}}`)
	j := c.fetch("")
	if j["jid"] != "0123456789" || j["jobtype"] != "Send" || fmt.Sprint(j["args"]) != "[1 é map[a:<nil>]]" || j["queue"] != "default" || j["failure"] != nil {
		t.Errorf("fetched %v", j)
	}
	if s := fmt.Sprint(j["created_at"], j["enqueued_at"], j["custom"]); strings.Contains(s, "nil") || !strings.Contains(s, "rate:1.5") {
		t.Errorf("fetched %v", j)
	}
	c.expect("+OK", `ACK {"jid":"0123456789"}`, `ACK {"jid":"0123456789"}`) // a duplicate ACK succeeds
	c.expect("+OK", `ACK {"jid":"never-was"}`)
	c.expect("-ERR no job has the jid never-was", `FAIL {"jid":"never-was"}`)
	// A jid may be reused once its job has finished.
	c.expect("+OK", `PUSH {"jid":"0123456789","jobtype":"Send","args":[2],"retry":2,"backtrace":1}`)
	c.fetch("default")
	c.expect("+OK", `FAIL {"jid":"0123456789","errtype":"IOError","message":"no: such host","backtrace":["a.rb:1","b.rb:2"]}`)
	c.expect("+OK", `MUTATE {"cmd":"requeue","target":"retries","filter":{"jids":["0123456789"]}}`)
	c.expect("+OK", `END`)
	if got := c.readReply(); got != "EOF" {
		t.Errorf("after END: %q", got)
	}
}

// A retried job describes the failure of its previous attempt.
func TestRetriedJobHasLastFailure(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	if _, err := taskraftv1.NewQueueServiceClient(m.api).UpdateQueue(t.Context(), setBackoffRequest("default", 5*time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	c := m.dialWorker(t, "fails")
	c.expect("+OK", `PUSH {"jid":"retried-1","jobtype":"Send","args":[],"retry":1,"backtrace":1}`)
	c.fetch("default")
	c.expect("+OK", `FAIL {"jid":"retried-1","errtype":"IOError","message":"no: such host","backtrace":["a.rb:1","b.rb:2"]}`)
	f, _ := c.fetch("default")["failure"].(map[string]any)
	if f["errtype"] != "IOError" || f["message"] != "no: such host" || f["retry_count"] != 0.0 || f["remaining"] != 1.0 || fmt.Sprint(f["backtrace"]) != "[a.rb:1 b.rb:2]" {
		t.Errorf("the failure: %v", f)
	}
	c.expect("+OK", `FAIL {"jid":"retried-1"}`, `FAIL {"jid":"retried-1"}`)
	if got := m.newestTask(t, "label.jid=retried-1"); got.GetState() != taskraftv1.TaskState_DEAD || got.GetFailures() != 2 {
		t.Errorf("it is %v after %d failures, want DEAD after 2", got.GetState(), got.GetFailures())
	}
	c.expect("+OK", `MUTATE {"cmd":"requeue","target":"dead"}`)
	if j := c.fetch("default"); j["jid"] != "retried-1" {
		t.Errorf("a dead job that was requeued: %v", j)
	}
}

func TestJobFieldsMapToTask(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c, _ := m.dial(t)
	c.expect("+OK", `HELLO {"v":2}`)
	later := time.Now().Add(time.Hour).UTC().Truncate(time.Second)
	c.expect("+OK", fmt.Sprintf(`PUSH {"jid":"all-fields","jobtype":"Send","args":[],"queue":"mail","priority":9,"reserve_for":90,"retry":3,"at":%q}`, later.Format(time.RFC3339Nano)))
	all := m.newestTask(t, "label.jid=all-fields")
	s := all.GetSpec()
	if s.GetQueue() != "mail" || s.GetKind() != "Send" || s.GetPriority() != 4 || s.GetMaxAttempts() != 4 || s.GetTimeout().AsDuration() != 90*time.Second ||
		all.GetState() != taskraftv1.TaskState_SCHEDULED || !all.GetEligibleTime().AsTime().Equal(later) {
		t.Errorf("the task: %v", all)
	}
	c.expect("+OK", `PUSH {"jid":"no-fields","jobtype":"Send","args":[]}`)
	s = m.newestTask(t, "label.jid=no-fields").GetSpec()
	if s.GetQueue() != "default" || s.GetPriority() != 0 || s.GetMaxAttempts() != 26 || s.GetTimeout().AsDuration() != 30*time.Minute || s.GetBackoff().GetMax().AsDuration() != 40*time.Hour {
		t.Errorf("the task without options: %v", s)
	}
	for _, retry := range []string{"0", "-1"} {
		c.expect("+OK", `PUSH {"jid":"retries`+retry+`","jobtype":"Send","args":[],"retry":`+retry+`}`)
		if n := m.newestTask(t, "label.jid=retries"+retry).GetSpec().GetMaxAttempts(); n != 1 {
			t.Errorf("retry %s: %d attempts", retry, n)
		}
	}
}

// An invalid or unsupported command gets an error reply that gives the reason.
func TestInvalidCommandsAreRejected(t *testing.T) {
	c := startMasters(t, 1, nil)[0].dialWorker(t, "refused")
	for line, why := range map[string]string{
		`PUSH {"jobtype":"a","args":[]}`:                                                       "jid",
		`PUSH {"jid":"short","jobtype":"a","args":[]}`:                                         "jid: want 8",
		`PUSH {"jid":"12345678","args":[]}`:                                                    "jobtype: missing",
		`PUSH {"jid":"12345678","jobtype":"a"}`:                                                "args: missing",
		`PUSH {"jid":"12345678","jobtype":"a","args":{}}`:                                      "args: missing",
		`PUSH {"jid":"12345678","jobtype":"a","args":[],"at":"soon"}`:                          "at: want a time",
		`PUSH {"jid":"12345678","jobtype":"a","args":[],"queue":"A b"}`:                        "queue: want",
		`PUSH {"jid":"12345678","jobtype":"a","args":["` + strings.Repeat("x", 70<<10) + `"]}`: "want at most 65536",
		`PUSH nonsense`:                      "not a job",
		`BATCH NEW {}`:                       "BATCH is not supported",
		`TRACK GET 1234`:                     "TRACK is not supported",
		`push {}`:                            "unknown command push",
		`ACK 17`:                             "want",
		`BEAT {}`:                            "BEAT: want",
		`MUTATE {"cmd":""}`:                  "MUTATE: cmd",
		`MUTATE {"cmd":"kill","target":"x"}`: "MUTATE: target",
		`QUEUE EAT default`:                  "QUEUE: want",
	} {
		if got := c.do(line); !strings.HasPrefix(got, "-ERR ") || !strings.Contains(got, why) {
			t.Errorf("%.100s: got %.300q, want %q", line, got, why)
		}
	}
	c.expect("-ERR a line has at most", "PUSH "+strings.Repeat("x", 5<<20))
}

// PUSHB rejects the invalid jobs of a list, and accepts the rest.
func TestPushBatch(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "pushes")
	var jobs []string
	for i := range 1500 {
		jobs = append(jobs, fmt.Sprintf(`{"jid":"many-%04d","jobtype":"a","args":[%d]}`, i, i))
	}
	jobs[700] = `{"jid":"many-0700","jobtype":"a"}`
	jobs[800] = `{"jid":"many-0800","jobtype":"a","args":[],"at":"2026-02-30T00:00:00Z"}`
	got := c.do("PUSHB [" + strings.Join(jobs, ",") + "]")
	if !strings.Contains(got, `"many-0700":"args: missing`) || !strings.Contains(got, `"many-0800":"at: want`) || strings.Count(got, "many-") != 2 {
		t.Errorf("answered %.500s", got)
	}
	if got := c.do("INFO"); !strings.Contains(got, `"total_enqueued":1498`) {
		t.Errorf("INFO: %s", got)
	}
	c.expect("{}", "PUSHB []")
}

// FETCH tries its queues in order, and then waits for a job in any of them.
func TestFetchRespectsQueueOrder(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c, other := m.dialWorker(t, "orders"), m.dialWorker(t, "orders")
	for i, q := range []string{"bulk", "default", "critical"} {
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":"in-queue-%d","jobtype":"a","args":[],"queue":%q}`, i, q))
	}
	for _, want := range []string{"critical", "default", "bulk"} {
		if j := c.fetch("critical default bulk"); j["queue"] != want {
			t.Errorf("got a job of %v, want %s", j["queue"], want)
		}
	}
	began := time.Now()
	if j := c.fetch("critical default bulk"); j != nil || time.Since(began) < 1900*time.Millisecond {
		t.Errorf("got %v after %v, want nothing after 2 s", j, time.Since(began))
	}
	// Connections of one process that fetch from different queues do not block each other.
	waits := make(chan map[string]any)
	go func() { waits <- other.fetch("none") }()
	for i := range 3 {
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":"next-%04d","jobtype":"a","args":[],"queue":"bulk"}`, i))
		if j := c.fetch("bulk"); j["queue"] != "bulk" {
			t.Errorf("got %v, want a job of bulk", j)
		}
	}
	if j := <-waits; j != nil {
		t.Errorf("a queue without jobs has %v", j)
	}
}

// Of several equal jobs with unique_for, only one can be unfinished at a time.
func TestUniqueJobs(t *testing.T) {
	c := startMasters(t, 1, nil)[0].dialWorker(t, "unique")
	job := func(jid, args, custom string) string {
		return fmt.Sprintf(`{"jid":%q,"jobtype":"a","args":%s,"custom":{"unique_for":60%s}}`, jid, args, custom)
	}
	c.expect("+OK", "PUSH "+job("unique-1", "[1, 2]", ""), "PUSH "+job("unique-1", "[1,2]", ""), "PUSH "+job("unique-2", "[1]", ""))
	c.expect("-NOTUNIQUE ", "PUSH "+job("unique-3", "[1,2]", ""))
	if got := c.do("PUSHB [" + job("unique-4", "[1]", "") + "," + job("unique-5", "[3]", `,"unique_until":"start"`) + "]"); !strings.Contains(got, `"unique-4":"NOTUNIQUE`) || strings.Contains(got, "unique-5") {
		t.Errorf("PUSHB: %s", got)
	}
	for range 3 {
		c.fetch("default")
	}
	c.expect("-NOTUNIQUE ", "PUSH "+job("unique-6", "[1]", "")) // the equal job is running
	c.expect("+OK", "PUSH "+job("unique-7", "[3]", ""), `ACK {"jid":"unique-2"}`, "PUSH "+job("unique-8", "[1]", ""))
}
