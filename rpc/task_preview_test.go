package rpc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// mustPreview returns a preview, and its counts as lines of text.
func mustPreview(t *testing.T, m *testMaster, req *v1.PreviewTasksRequest) (p *v1.PreviewTasksResponse, lines []string) {
	t.Helper()
	p, err := m.PreviewTasks(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range p.GetAffected() {
		lines = append(lines, fmt.Sprintf("%d %s in %q: %s", g.GetCount(), g.GetState(), g.GetQueue(), g.GetRelation()))
	}
	for _, s := range p.GetSkipped() {
		lines = append(lines, fmt.Sprintf("%d skipped: %s", s.GetCount(), s.GetReason()))
	}
	return p, lines
}

func wantPreview(t *testing.T, got []string, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the preview differs (-want +got):\n%s", diff)
	}
}

// The filter of a preview matches its tasks, also in the archive, and no task that has matched only since.
func TestPreviewFixesItsTasks(t *testing.T) {
	m := startMaster(t)
	var ids []uint64
	for range 6 {
		ids = append(ids, submit(t, m, &v1.TaskSpec{Queue: "mail", Payload: []byte("ada")}))
	}
	dependent := submit(t, m, &v1.TaskSpec{Queue: "after", After: ids[:1]})
	mustKill(t, m, ids[0])
	mustKill(t, m, ids[2])
	evictAll(t, m, "after", dependent)
	evictAll(t, m, "mail", ids[0], ids[2])
	mustKill(t, m, ids[5])

	p, lines := mustPreview(t, m, &v1.PreviewTasksRequest{Action: v1.TaskAction_ACTION_RETRY, Filter: `since=1h queue=mail AND text="ada"`})
	wantPreview(t, lines, `3 DEAD in "mail": RELATION_SELECTED`, `1 CANCELLED in "after": RELATION_DEPENDENT`)
	if !strings.HasPrefix(p.GetFilter(), `queue=mail text="ada" selection=`) || len(p.GetTasks()) != 3 {
		t.Errorf("the preview has the filter %q, and lists %d tasks", p.GetFilter(), len(p.GetTasks()))
	}
	mustKill(t, m, ids[1])
	mustKill(t, m, ids[3])
	evictAll(t, m, "mail", ids[1], ids[3])
	if _, err := m.RetryTasks(t.Context(), &v1.RetryTasksRequest{Filter: p.GetFilter()}); err != nil {
		t.Fatal(err)
	}
	for i, want := range []uint32{2, 1, 2, 1, 1, 2} {
		if got := mustGetTask(t, m, ids[i]).GetGeneration(); got != want {
			t.Errorf("task %d has the generation %d, want %d", ids[i], got, want)
		}
	}
}

func TestPreviewHidesOtherQueues(t *testing.T) {
	k := startKeyedMaster(t)
	team := k.dialWithTokenCert(k.createToken("team", "operate:mail"))
	parent := submit(t, k.testMaster, &v1.TaskSpec{Queue: "mail"})
	foreign := submit(t, k.testMaster, &v1.TaskSpec{Queue: "secret", After: []uint64{parent}})
	const selected, hidden = `1 READY in "mail": RELATION_SELECTED`, `1 TASK_STATE_UNSPECIFIED in "": RELATION_DEPENDENT`

	_, lines := mustPreview(t, team, &v1.PreviewTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Filter: "id>=1"})
	wantPreview(t, lines, selected, hidden)
	_, lines = mustPreview(t, team, &v1.PreviewTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Ids: []uint64{parent, foreign, 99}})
	wantPreview(t, lines, selected, hidden, "2 skipped: its record is gone")
	_, err := team.PreviewTasks(t.Context(), &v1.PreviewTasksRequest{Action: v1.TaskAction_ACTION_UPDATE, Filter: "queue=mail", Changes: &v1.TaskChanges{Queue: new("secret")}})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
}

func TestBadPreviews(t *testing.T) {
	m := startMaster(t)
	for request, field := range map[string]string{
		`{"filter": "queue=a"}`:                                                    "action",
		`{"action": "ACTION_CANCEL"}`:                                              "filter",
		`{"action": "ACTION_CANCEL", "filter": "state=DEAD"}`:                      "filter",
		`{"action": "ACTION_CANCEL", "filter": "queue=a", "ids": [1]}`:             "filter",
		`{"action": "ACTION_CANCEL", "filter": "selection=AQ"}`:                    "filter",
		`{"action": "ACTION_UPDATE", "filter": "queue=a"}`:                         "changes",
		`{"action": "ACTION_RETRY", "filter": "queue=a", "from_step": "a"}`:        "from_step",
		`{"action": "ACTION_RETRY", "ids": [` + strings.Repeat("1,", 1000) + `1]}`: "ids",
	} {
		wantStatus(t, callJSON(t, m.conn, "TaskService.PreviewTasks", request), codes.InvalidArgument, reason.InvalidField, field)
	}
}

// A selection may be longer than the rest of a filter.
func TestPreviewOfManyScatteredTasks(t *testing.T) {
	m := startMaster(t)
	for range 6 {
		if _, err := m.SubmitTasks(t.Context(), &v1.SubmitTasksRequest{Tasks: slices.Repeat([]*v1.TaskSpec{{Queue: "a"}, {Queue: "b"}}, 500)}); err != nil {
			t.Fatal(err)
		}
	}
	p, _ := mustPreview(t, m, &v1.PreviewTasksRequest{Action: v1.TaskAction_ACTION_CANCEL, Filter: "queue=a"})
	submit(t, m, &v1.TaskSpec{Queue: "a"})
	move(t, m, 2, "a")
	resp, err := m.CancelTasks(t.Context(), &v1.CancelTasksRequest{Filter: p.GetFilter()})
	if err != nil || resp.GetCount() != 3000 || len(p.GetFilter()) < 4096 {
		t.Errorf("a filter of %d bytes has cancelled %d tasks (%v), want 3000", len(p.GetFilter()), resp.GetCount(), err)
	}
}
