package rpc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// archiveDead makes the queue archive its dead tasks immediately.
func archiveDead(t *testing.T, m *testMaster, queue string, payloads bool) {
	t.Helper()
	settings := &v1.QueueSettings{RetainDeadCount: new(uint64(0)), ArchivePayloads: &payloads}
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: queue, Settings: settings}); err != nil {
		t.Fatal(err)
	}
}

// neverArchiveDead makes the queue drop its dead tasks immediately.
func neverArchiveDead(t *testing.T, m *testMaster, queue string) {
	t.Helper()
	settings := &v1.QueueSettings{RetainDeadCount: new(uint64(0)), Archive: new(v1.Archiving_ARCHIVING_NONE)}
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: queue, Settings: settings}); err != nil {
		t.Fatal(err)
	}
}

func submitKilled(t *testing.T, m *testMaster, spec *v1.TaskSpec) uint64 {
	t.Helper()
	id := submit(t, m, spec)
	if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	return id
}

// listIDs pages through a filter, two tasks at a time.
func listIDs(t *testing.T, m *testMaster, filter string) (ids []uint64) {
	t.Helper()
	for req := (&v1.ListTasksRequest{Filter: filter, PageSize: 2}); ; {
		page, err := m.ListTasks(t.Context(), req)
		if err != nil || page.GetWarning() != "" {
			t.Fatalf("%s: %v, %v", filter, page, err)
		}
		for _, task := range page.GetTasks() {
			ids = append(ids, task.GetId())
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			return ids
		}
	}
}

func TestListsMergeStateAndArchive(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "old", true)
	for i := 1; i <= 9; i++ {
		spec := &v1.TaskSpec{Queue: "new", Payload: fmt.Appendf(nil, `{"to": "M\u00fcller %d"}`, i%2), UniqueKey: fmt.Sprint("key", i%4)}
		if i%3 != 0 {
			spec.Queue = "old"
		}
		if i > 7 {
			spec.ContentType = fsm.SealedType
		}
		submitKilled(t, m, spec)
	}
	for filter, want := range map[string][]uint64{
		"":                          {9, 8, 7, 6, 5, 4, 3, 2, 1},
		"archived=true":             {8, 7, 5, 4, 2, 1},
		"archived=false":            {9, 6, 3},
		"state=READY":               nil,
		"queue=old id<=5 id>=2":     {5, 4, 2},
		`text="MÜLLER 1"`:           {7, 5, 3, 1},
		`text="müller 0" queue=new`: {6},
		"unique=key1":               {9, 5, 1},
	} {
		if got := listIDs(t, m, filter); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", filter, got, want)
		}
	}
	page, err := m.ListTasks(t.Context(), &v1.ListTasksRequest{Filter: "id<=1", Full: true})
	if err != nil || !page.GetTasks()[0].GetArchived() || len(page.GetTasks()[0].GetSpec().GetPayload()) == 0 {
		t.Errorf("%v, %v", page, err)
	}
	for filter, want := range map[string]uint64{`text="müller 1"`: 3, "text=nobody": 0} {
		if got, err := m.RetryTasks(t.Context(), &v1.RetryTasksRequest{Filter: filter}); err != nil || got.GetCount() != want {
			t.Errorf("retry %s: %v, %v", filter, got, err)
		}
	}
	if got := listIDs(t, m, "state=READY"); !slices.Equal(got, []uint64{7, 5, 3}) { // task 5 has had the key of task 1
		t.Errorf("retried %v", got)
	}
}

func TestRetryOfAnArchivedTaskHappensOnce(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "letters", true)
	archiveDead(t, m, "private", false)
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	id := submitKilled(t, m, &v1.TaskSpec{Traceparent: parent, Queue: "letters", Kind: "send", Payload: []byte("p"), RequestId: "r", UniqueKey: "u", Labels: map[string]string{"a": "b"}})
	req := &v1.RetryTaskRequest{Id: id, Call: &v1.Call{ClientId: []byte("0123456789abcdef"), Seq: 1}, Changes: &v1.TaskChanges{Priority: new(int32(7))}}
	for range 2 {
		resp, err := m.RetryTask(t.Context(), req)
		got := resp.GetTask()
		if spec := got.GetSpec(); err != nil || got.GetId() != id || got.GetState() != v1.TaskState_READY || string(spec.GetPayload()) != "p" ||
			!strings.Contains(got.String(), parent) || spec.GetPriority() != 7 || spec.GetLabels()["a"] != "b" {
			t.Fatalf("%v, %v", resp, err)
		}
		req.Call.Repeat = true
	}
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); errorReason(err) != reason.NotTerminal {
		t.Errorf("another retry: %v", err)
	}
	bare := submit(t, m, &v1.TaskSpec{Queue: "private", Payload: []byte("secret")})
	child := submitKilled(t, m, &v1.TaskSpec{Queue: "letters", After: []uint64{bare}})
	if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: bare}); err != nil {
		t.Fatal(err)
	}
	if got, err := m.GetTask(t.Context(), &v1.GetTaskRequest{Id: bare}); err != nil || !got.GetTask().GetPayloadRemoved() || strings.Contains(got.String(), "secret") {
		t.Errorf("%v, %v", got, err)
	}
	for _, id := range []uint64{child, bare} {
		if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); errorReason(err) != reason.NotChangeable {
			t.Errorf("task %d: %v", id, err)
		}
		if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, Payload: []byte("new"), AtOnce: true}); err != nil {
			t.Errorf("task %d: %v", id, err)
		}
	}
}

func TestDeletionReachesTheArchive(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "a", true)
	archiveDead(t, m, "b", true)
	first := submitKilled(t, m, &v1.TaskSpec{Queue: "a", RequestId: "r"})
	second := submitKilled(t, m, &v1.TaskSpec{Queue: "a"})
	ofQueue := submitKilled(t, m, &v1.TaskSpec{Queue: "b"})
	neverArchiveDead(t, m, "c")
	promised := submitKilled(t, m, &v1.TaskSpec{Queue: "c"})
	if got, err := m.WaitTask(t.Context(), &v1.WaitTaskRequest{Id: first}); err != nil || !got.GetDone() {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: first}); err != nil {
		t.Fatal(err)
	}
	page, err := m.ListEvents(t.Context(), &v1.ListEventsRequest{Types: []string{"deleted"}, Since: "oldest"})
	if got := page.GetEvents(); err != nil || len(got) != 1 || got[0].GetTask() != first || got[0].GetQueue() != "a" {
		t.Errorf("the deletion has the events %v, %v", got, err)
	}
	if _, err := m.DeleteQueue(t.Context(), &v1.DeleteQueueRequest{Name: "b", Records: true}); err != nil {
		t.Fatal(err)
	}
	for _, id := range []uint64{first, promised} {
		_, get := m.GetTask(t.Context(), &v1.GetTaskRequest{Id: id})
		if _, again := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); errorReason(get) != reason.Forgotten || errorReason(again) != reason.Forgotten {
			t.Errorf("task %d: %v, %v", id, get, again)
		}
	}
	for _, id := range []uint64{first, ofQueue, promised} {
		if got, err := m.WaitTask(t.Context(), &v1.WaitTaskRequest{Id: id}); errorReason(err) != reason.Forgotten {
			t.Errorf("a wait for a deleted task: %v, %v", got, err)
		}
	}
	if got := listIDs(t, m, ""); !slices.Equal(got, []uint64{second}) {
		t.Errorf("left: %v", got)
	}
	if id := submit(t, m, &v1.TaskSpec{Queue: "a", RequestId: "r"}); id != first {
		t.Error(invariant.Violation("S3", "the deletion has freed the idempotency key"))
	}
	if _, err := m.SetArchive(t.Context(), &v1.SetArchiveRequest{Retain: durationpb.New(0)}); err != nil {
		t.Fatal(err)
	}
	if got := listIDs(t, m, "archived=true"); got != nil {
		t.Errorf("in an archive that is off: %v", got)
	}
}

func TestArchiveKeepsPermissions(t *testing.T) {
	k := startKeyedMaster(t)
	archiveDead(t, k.testMaster, "mail", true)
	archiveDead(t, k.testMaster, "pay", true)
	maker := k.dialWithTokenCert(k.createToken("maker", "submit:mail"))
	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch:mail"))
	own := submit(t, maker, &v1.TaskSpec{Queue: "mail", Payload: []byte("secret")})
	if _, err := k.KillTask(t.Context(), &v1.KillTaskRequest{Id: own}); err != nil {
		t.Fatal(err)
	}
	other := submitKilled(t, k.testMaster, &v1.TaskSpec{Queue: "pay", Payload: []byte("secret")})
	if got, err := maker.GetTask(t.Context(), &v1.GetTaskRequest{Id: own}); err != nil || !strings.Contains(got.String(), "secret") {
		t.Errorf("its maker got %v, %v", got, err)
	}
	if got, err := watcher.GetTask(t.Context(), &v1.GetTaskRequest{Id: own}); err != nil || strings.Contains(got.String(), "secret") {
		t.Errorf("a watcher got %v, %v", got, err)
	}
	if got, err := watcher.ListTasks(t.Context(), &v1.ListTasksRequest{Full: true}); err != nil || len(got.GetTasks()) != 1 || strings.Contains(got.String(), "secret") {
		t.Errorf("a watcher listed %v, %v", got, err)
	}
	if got := listIDs(t, k.dialWithTokenCert(k.createToken("reader", "read:pay")), "text=secret"); !slices.Equal(got, []uint64{other}) {
		t.Errorf("a reader of one queue found %v", got)
	}
	w := startWatch(t, maker)
	w.mustSend(&v1.WatchTasksRequest{Ids: []uint64{other}})
	if got := w.mustRecv(); len(got.GetEnded()) > 0 {
		t.Errorf("a watch of another queue's task got %v", got)
	}
	_, get := maker.GetTask(t.Context(), &v1.GetTaskRequest{Id: other})
	_, search := watcher.ListTasks(t.Context(), &v1.ListTasksRequest{Filter: "text=secret"})
	_, retry := watcher.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: own})
	_, deletion := watcher.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: own})
	for _, err := range []error{get, search, retry, deletion} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("got %v, want permission denied", err)
		}
	}
}

func TestDeletingAForgottenTaskKeepsPermissions(t *testing.T) {
	k := startKeyedMaster(t)
	neverArchiveDead(t, k.testMaster, "mail")
	id := submitKilled(t, k.testMaster, &v1.TaskSpec{Queue: "mail"})
	for i, c := range []struct {
		role   string
		erases bool
	}{
		{"operate:pay", false},
		{"operate:mail", true}, // the leader's cache of removed tasks knows the queue, until this deletion
		{"operate:mail", false},
		{"operate", true},
	} {
		before := k.node.Erased().Count()
		_, err := k.dialWithTokenCert(k.createToken(fmt.Sprint("operator", i), c.role)).DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id})
		if erased := k.node.Erased().Count() > before; err == nil || erased != c.erases || (erased && errorReason(err) != reason.Forgotten) {
			t.Errorf("%d, %s: %v; erased: %v", i, c.role, err, erased)
		}
	}
}

// archiveAll makes the queue archive every task as soon as it has finished.
func archiveAll(t *testing.T, m *testMaster, queue string, payloads bool) {
	t.Helper()
	settings := &v1.QueueSettings{RetainCount: new(uint64(0)), Archive: new(v1.Archiving_ARCHIVING_ALL), ArchivePayloads: &payloads}
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: queue, Settings: settings}); err != nil {
		t.Fatal(err)
	}
}

func TestWaitersGetArchivedResults(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := startMaster(t)
	archiveAll(t, m, "kept", true)
	archiveAll(t, m, "bare", false)
	var ids []uint64
	payload := make([]byte, 60<<10) // in total more than fits into the cache of removed records, or into one search
	for i, queue := range append([]string{"bare"}, slices.Repeat([]string{"kept"}, 430)...) {
		id := submit(t, m, &v1.TaskSpec{Queue: queue, Payload: payload})
		worker := fmt.Sprint("w", i)
		complete(t, m, worker, id, pullTask(t, m, worker, 1, queue).GetFence(), fmt.Sprint(id))
		ids = append(ids, id)
	}
	w := startWatch(t, m)
	w.mustSend(&v1.WatchTasksRequest{Ids: ids})
	var ended, forgotten []uint64
	for len(ended)+len(forgotten) < len(ids) {
		resp := w.mustRecv()
		forgotten = append(forgotten, resp.GetForgotten()...)
		for _, task := range resp.GetEnded() {
			ended = append(ended, task.GetId())
			if string(task.GetResult()) != fmt.Sprint(task.GetId()) {
				t.Errorf("got %v", task)
			}
		}
	}
	slices.Sort(ended)
	if !slices.Equal(ended, ids[1:]) || !slices.Equal(forgotten, ids[:1]) {
		t.Errorf("ended: %v; forgotten: %v", ended, forgotten)
	}
	if got, err := m.WaitTask(t.Context(), &v1.WaitTaskRequest{Id: ids[0]}); errorReason(err) != reason.Forgotten {
		t.Errorf("a result that was not archived: %v, %v", got, err)
	}
}

func TestArchivedBroadcastIsDeletedWithItsTargets(t *testing.T) {
	m := startMaster(t)
	archiveAll(t, m, "default", true)
	pullLabelled(t, m, "w1", 1, nil)
	pullLabelled(t, m, "w2", 1, nil)
	id := submit(t, m, &v1.TaskSpec{Broadcast: new(v1.BroadcastSpec)})
	if _, err := m.CancelTask(t.Context(), &v1.CancelTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	if got := listIDs(t, m, "archived=true"); len(got) != 3 {
		t.Fatalf("archived: %v", got)
	}
	if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	if got := listIDs(t, m, ""); got != nil {
		t.Errorf("left: %v", got)
	}
}

func errorReason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

func TestTextSpansTheArgumentsOfACommand(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "old", true)
	for _, queue := range []string{"old", "new"} {
		for _, file := range []string{"a.log", "b.log"} {
			submitKilled(t, m, &v1.TaskSpec{Queue: queue, Kind: "command", Payload: fmt.Appendf(nil, `{"argv":["gzip",%q]}`, file)})
		}
	}
	if got := listIDs(t, m, `text="gzip a.log"`); !slices.Equal(got, []uint64{3, 1}) {
		t.Errorf("got %v, want 3 and 1", got)
	}
}

func TestChangeReturnsTaskRemovedByRetention(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "q", true)
	id := submit(t, m, &v1.TaskSpec{Queue: "q"})
	killed, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id})
	if got := killed.GetTask(); err != nil || got.GetId() != id || got.GetState() != v1.TaskState_DEAD || !got.GetArchived() {
		t.Errorf("got %v, %v, want the archived dead letter %d", got, err, id)
	}
}
