package faktory_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newestTask returns the newest task that matches filter.
func (m *testMaster) newestTask(t *testing.T, filter string) *taskraftv1.Task {
	t.Helper()
	tasks := taskraftv1.NewTaskServiceClient(m.api)
	list, err := tasks.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{Filter: filter, PageSize: 1, Consistency: taskraftv1.Consistency_LINEARIZABLE})
	if err != nil || len(list.GetTasks()) == 0 {
		t.Fatalf("tasks with %s: %v, %v", filter, list, err)
	}
	got, err := tasks.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: list.GetTasks()[0].GetId()})
	if err != nil {
		t.Fatal(err)
	}
	return got.GetTask()
}

func setBackoffRequest(queue string, d time.Duration) *taskraftv1.UpdateQueueRequest {
	return &taskraftv1.UpdateQueueRequest{
		Name: queue, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"backoff"}},
		Settings: &taskraftv1.QueueSettings{Backoff: &taskraftv1.Backoff{Base: durationpb.New(d), Max: durationpb.New(d)}},
	}
}

// A process with connections to all masters receives each job once, and can acknowledge it on any
// master.
func TestProcessFetchesEachJobOnceAcrossMasters(t *testing.T) {
	const jobs = 200
	masters := startMasters(t, 3, nil)
	push, _ := masters[1].dial(t)
	push.expect("+OK", `HELLO {"v":2}`)
	for i := range jobs {
		push.expect("+OK", fmt.Sprintf(`PUSH {"jid":"shared-%04d","jobtype":"a","args":[]}`, i))
	}
	var mu sync.Mutex
	got := map[any]int{}
	var wg sync.WaitGroup
	for i := range 9 {
		c := masters[i%3].dialWorker(t, "shares")
		reports := masters[(i+1)%3].dialWorker(t, "shares")
		wg.Go(func() {
			for j := c.fetch("default"); j != nil; j = c.fetch("default") {
				mu.Lock()
				got[j["jid"]]++
				mu.Unlock()
				reports.expect("+OK", fmt.Sprintf(`ACK {"jid":%q}`, j["jid"]))
			}
		})
	}
	wg.Wait()
	for jid, n := range got {
		if n != 1 {
			t.Errorf("%v was fetched %d times", jid, n)
		}
	}
	if len(got) != jobs {
		t.Errorf("fetched %d jobs, want %d", len(got), jobs)
	}
}

// If a client disconnects during a FETCH, the next worker gets the job.
func TestUndeliveredJobGoesToNextWorker(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	for i := range 20 {
		gone, c := m.dialWorker(t, "hangs-up"), m.dialWorker(t, "stays")
		if _, err := io.WriteString(gone, "FETCH default\r\n"); err != nil {
			t.Fatal(err)
		}
		gone.Close()
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":"left-%04d","jobtype":"a","args":[]}`, i))
		jid := fmt.Sprintf("left-%04d", i)
		if j := c.fetch("default"); j["jid"] != jid {
			t.Fatalf("got %v, want %s", j, jid)
		}
		c.expect("+OK", `ACK {"jid":"`+jid+`"}`)
	}
}

// On every master, BEAT tells a process that an operator has drained or removed it.
func TestDrainAndRemove(t *testing.T) {
	masters := startMasters(t, 3, nil)
	c := masters[0].dialWorker(t, "drained")
	other := masters[1].dialWorker(t, "drained")
	workers := taskraftv1.NewWorkerServiceClient(masters[0].api)
	c.expect("+OK", `PUSH {"jid":"keeps-it","jobtype":"a","args":[]}`)
	if j := c.fetch(""); j == nil {
		t.Fatal("no job")
	}
	list, err := workers.ListWorkers(t.Context(), &taskraftv1.ListWorkersRequest{})
	if err != nil || len(list.GetWorkers()) != 1 {
		t.Fatalf("%v, %v", list, err)
	}
	w := list.GetWorkers()[0]
	if l := w.GetLabels(); !strings.HasPrefix(w.GetWorkerId(), "drained@n") || l["hostname"] != "h" || l["pid"] != "7" || l["go"] != "true" || w.GetTtl().AsDuration() != 75*time.Second {
		t.Errorf("the worker: %v", w)
	}
	const beat = `BEAT {"wid":"drained"}`
	c.expect("+OK", beat)
	if _, err := workers.DrainWorker(t.Context(), &taskraftv1.DrainWorkerRequest{WorkerId: w.GetWorkerId()}); err != nil {
		t.Fatal(err)
	}
	c.expect(`{"state":"quiet"}`, beat)
	eventually(t, `{"state":"quiet"}`, func() string { return other.do(beat) })
	other.expect("+OK", `ACK {"jid":"keeps-it"}`) // a drained process may finish its jobs
	if _, err := workers.RemoveWorker(t.Context(), &taskraftv1.RemoveWorkerRequest{WorkerId: w.GetWorkerId()}); err != nil {
		t.Fatal(err)
	}
	c.expect(`{"state":"terminate"}`, beat)
	eventually(t, `{"state":"terminate"}`, func() string { return other.do(beat) })
}

// eventually calls get until it returns want, which gives a follower time to catch up.
func eventually(t *testing.T, want string, get func() string) {
	t.Helper()
	got := get()
	for deadline := time.Now().Add(20 * time.Second); got != want && time.Now().Before(deadline); {
		got = get()
	}
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Faktory workers can run tasks that were submitted through Taskraft's own API.
func TestFetchTasksSubmittedThroughAPI(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "works")
	tasks := taskraftv1.NewTaskServiceClient(m.api)
	for payload, args := range map[string]string{
		``: "[]", `[1,"a"]`: "[1 a]", `{"to":"ann"}`: "[map[to:ann]]", `7`: "[7]", "plain text": "[plain text]",
		`{"jobtype":"Other","args":[3]}`: "[3]",
	} {
		if _, err := tasks.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Kind: "Send", Payload: []byte(payload)}}); err != nil {
			t.Fatal(err)
		}
		j := c.fetch("default")
		if fmt.Sprint(j["args"]) != args || (j["jobtype"] != "Send" && !strings.Contains(payload, "Other")) {
			t.Errorf("payload %s: fetched %v, want arguments %s", payload, j, args)
		}
		c.expect("+OK", fmt.Sprintf(`ACK {"jid":%q}`, j["jid"]))
		if got := m.newestTask(t, "kind=Send").GetState(); got != taskraftv1.TaskState_SUCCEEDED {
			t.Errorf("payload %s: the task is %s", payload, got)
		}
	}
	if _, err := tasks.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Kind: "Bytes", Payload: []byte{0xff, 0}}}); err != nil {
		t.Fatal(err)
	}
	c.expect("+OK", `PUSH {"jid":"behind-it","jobtype":"a","args":[]}`)
	if j := c.fetch("default"); j != nil {
		t.Errorf("bytes that are no text: fetched %v", j)
	}
	if got := m.newestTask(t, "kind=Bytes"); got.GetFailures() != 1 {
		t.Errorf("bytes that are no text: %v", got)
	}
	if j := c.fetch("default"); j["jid"] != "behind-it" {
		t.Errorf("behind bytes that are no text: fetched %v", j)
	}
}

// MUTATE and FLUSH change the jobs that they select, and leave other tasks alone.
func TestMutate(t *testing.T) {
	m := startMasters(t, 1, nil)[0]
	c := m.dialWorker(t, "mutates")
	at := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	push := func(jid, kind, arg string) {
		c.expect("+OK", fmt.Sprintf(`PUSH {"jid":%q,"jobtype":%q,"args":[%q],"at":%q}`, jid, kind, arg, at))
	}
	for i, kind := range []string{"Send", "Send", "Call", "Keep"} {
		push(fmt.Sprintf("mutated-%d", i), kind, fmt.Sprintf("uid:%d", i))
	}
	if _, err := taskraftv1.NewTaskServiceClient(m.api).SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{
		Kind: "Own", Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Hour)},
	}}); err != nil {
		t.Fatal(err)
	}
	is := func(filter string, want taskraftv1.TaskState) {
		t.Helper()
		if got := m.newestTask(t, filter).GetState(); got != want {
			t.Errorf("%s is %s, want %s", filter, got, want)
		}
	}
	c.expect("+OK", `MUTATE {"cmd":"kill","target":"scheduled","filter":{"jobtype":"Send","regexp":"*uid:[1-9]*"}}`)
	is("label.jid=mutated-0", taskraftv1.TaskState_SCHEDULED)
	is("label.jid=mutated-1", taskraftv1.TaskState_DEAD)
	c.expect("+OK", `MUTATE {"cmd":"requeue","target":"scheduled","filter":{"jids":["mutated-2"]}}`)
	is("label.jid=mutated-2", taskraftv1.TaskState_READY)
	c.expect("+OK", `MUTATE {"cmd":"requeue","target":"dead","filter":{"jobtype":"None"}}`)
	is("label.jid=mutated-1", taskraftv1.TaskState_DEAD)
	c.expect("+OK", `MUTATE {"cmd":"discard","target":"dead"}`)
	if got := c.do("INFO"); !strings.Contains(got, `"Dead":{"size":0}`) || !strings.Contains(got, `"Scheduled":{"size":3}`) {
		t.Errorf("after the dead were discarded: %s", got)
	}
	c.expect("+OK", `MUTATE {"cmd":"clear","target":"scheduled","filter":{"jobtype":"Call"}}`)
	is("label.jid=mutated-0", taskraftv1.TaskState_CANCELLED)
	is("kind=Own", taskraftv1.TaskState_SCHEDULED)
	c.expect("+OK", "FLUSH")
	is("label.jid=mutated-2", taskraftv1.TaskState_CANCELLED)
	is("kind=Own", taskraftv1.TaskState_SCHEDULED)
	push("mutated-9", "Late", "")
	c.expect("+OK", `MUTATE {"cmd":"requeue","target":"scheduled"}`, "QUEUE PAUSE default")
	if j := c.fetch("default"); j != nil {
		t.Errorf("a paused queue gave %v", j)
	}
	c.expect("+OK", "QUEUE RESUME *")
	if j := c.fetch("default"); j["jid"] != "mutated-9" {
		t.Errorf("a queue that goes on gave %v", j)
	}
}
