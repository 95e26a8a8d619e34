package rpc_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// wantChanged calls ChangeTasks, and expects it to list exactly the given ids.
func wantChanged(t *testing.T, m *testMaster, req *v1.ChangeTasksRequest, want ...uint64) []*v1.Task {
	t.Helper()
	resp, err := m.ChangeTasks(t.Context(), req)
	var got []uint64
	for _, task := range resp.GetTasks() {
		got = append(got, task.GetId())
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("%v has changed %v, want %v: %v", req, got, want, err)
	}
	return resp.GetTasks()
}

func TestChangeTasksAppliesEachAction(t *testing.T) {
	m := startMaster(t)
	a, b := submit(t, m, &v1.TaskSpec{}), submit(t, m, &v1.TaskSpec{})
	dependent := submit(t, m, &v1.TaskSpec{After: []uint64{a}})
	for _, c := range []struct {
		req   *v1.ChangeTasksRequest
		state v1.TaskState
	}{
		{&v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_UPDATE, Changes: &v1.TaskChanges{Priority: new(int32(7))}}, v1.TaskState_READY},
		{&v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_KILL}, v1.TaskState_DEAD},
		{&v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_RETRY}, v1.TaskState_READY},
		{&v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Reason: "why"}, v1.TaskState_CANCELLED},
	} {
		c.req.Ids = []uint64{b, 0, 99, a}
		for _, task := range wantChanged(t, m, c.req, b, a) {
			if task.GetState() != c.state || task.GetSpec().GetPriority() != 7 || !strings.Contains(task.GetReason(), c.req.GetReason()) {
				t.Errorf("after %v: got %v", c.req.GetAction(), task)
			}
		}
		if got := mustGetTask(t, m, dependent).GetState(); (got == v1.TaskState_SCHEDULED) != (c.state == v1.TaskState_READY) {
			t.Errorf("after %v: the dependent is %v", c.req.GetAction(), got)
		}
	}
	wantChanged(t, m, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_DELETE, Ids: []uint64{a, b, a}}, a, b)
	if got := listIDs(t, m, ""); !slices.Equal(got, []uint64{dependent}) {
		t.Errorf("the deletion has left %v", got)
	}
}

func TestChangeTasksSkipsWhatNeedsItsOwnCall(t *testing.T) {
	m := startMaster(t)
	workflow := submit(t, m, &v1.TaskSpec{Queue: "q"})
	attempt := pullWorkflow(t, m, 1)
	recordMany(t, m, attempt, 0, 1, 4, 4)
	failure := &v1.Failure{Task: workflow, Fence: attempt.Fence, Error: "no", Permanent: true}
	if _, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "w", BootId: "b", Failure: failure}); err != nil {
		t.Fatal(err)
	}
	archiveDead(t, m, "old", true)
	ids := []uint64{workflow, submit(t, m, &v1.TaskSpec{}), submitKilled(t, m, &v1.TaskSpec{Queue: "old"})}
	wantChanged(t, m, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_RETRY, Ids: ids})
	wantChanged(t, m, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_DELETE, Ids: ids})
	for _, id := range ids {
		mustGetTask(t, m, id)
	}
}

// The repeat would skip the first task, which is no longer finished, and would retry the second one.
func TestRepeatedChangeTasksHasTheFirstResult(t *testing.T) {
	m := startMaster(t)
	first, second := submitKilled(t, m, &v1.TaskSpec{}), submit(t, m, &v1.TaskSpec{})
	req := &v1.ChangeTasksRequest{
		Action: v1.TaskAction_ACTION_RETRY, Ids: []uint64{first, second}, Call: &v1.Call{ClientId: bytes.Repeat([]byte{1}, 16), Seq: 1},
	}
	wantChanged(t, m, req, first)
	wantChanged(t, m, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_KILL, Ids: []uint64{second}}, second)
	wantChanged(t, m, req, first)
	if got := mustGetTask(t, m, second).GetState(); got != v1.TaskState_DEAD {
		t.Errorf("the second task is %v", got)
	}
}

func TestChangeTasksStaysWithinTheTokensQueues(t *testing.T) {
	k := startKeyedMaster(t)
	team := k.dialWithTokenCert(k.createToken("team", "operate:mail", "read:other"))
	own, foreign := submit(t, k.testMaster, &v1.TaskSpec{Queue: "mail"}), submit(t, k.testMaster, &v1.TaskSpec{Queue: "other"})
	_, err := team.ChangeTasks(t.Context(), &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_UPDATE, Ids: []uint64{own}, Changes: &v1.TaskChanges{Queue: new("other")}})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	wantChanged(t, team, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Ids: []uint64{foreign, own}}, own)
	if got := mustGetTask(t, k.testMaster, foreign).GetState(); got != v1.TaskState_READY {
		t.Errorf("the task of the other queue is %v", got)
	}
}

func TestChangeTasksListsLargeRecordsByID(t *testing.T) {
	m := startMaster(t)
	var ids []uint64
	for range 70 {
		ids = append(ids, submit(t, m, &v1.TaskSpec{Payload: make([]byte, 64<<10)}))
	}
	tasks := wantChanged(t, m, &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Ids: ids}, ids...)
	if len(tasks[0].GetSpec().GetPayload()) != 64<<10 || tasks[69].GetSpec() != nil {
		t.Error("want the first record in full, and the last one as an id")
	}
}

func TestBadChangeTasks(t *testing.T) {
	m := startMaster(t)
	for request, field := range map[string]string{
		`{"ids": [1]}`:                            "action",
		`{"action": "ACTION_CANCEL"}`:             "ids",
		`{"action": "ACTION_UPDATE", "ids": [1]}`: "changes",
		`{"action": "ACTION_DELETE", "ids": [1], "changes": {"priority": 1}}`:      "changes",
		`{"action": "ACTION_RETRY", "ids": [` + strings.Repeat("1,", 1000) + `1]}`: "ids",
	} {
		wantStatus(t, callJSON(t, m.conn, "TaskService.ChangeTasks", request), codes.InvalidArgument, reason.InvalidField, field)
	}
}

func TestChangeTasksNeedsItsFeatureLevel(t *testing.T) {
	m := startUpgraded(t, feature.GroupedChanges-1)
	_, err := m.ChangeTasks(t.Context(), &v1.ChangeTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Ids: []uint64{submit(t, m, &v1.TaskSpec{})}})
	wantStatus(t, err, codes.FailedPrecondition, reason.LevelRefused, "")
}
