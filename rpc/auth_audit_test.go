package rpc_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// takeLogLines returns the master's log lines since the last call, without the parts that vary
// between runs.
func (k *keyedMaster) takeLogLines() []string {
	k.log.mu.Lock()
	text := k.log.Buffer.String()
	k.log.Buffer.Reset()
	k.log.mu.Unlock()
	var out []string
	for line := range strings.Lines(text) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), "msg=")
		fields := strings.Fields(line)
		for i, f := range fields {
			if strings.HasPrefix(f, "caller=127.0.0.1") {
				fields[i] = "caller"
			}
		}
		out = append(out, strings.Join(fields, " "))
	}
	return out
}

func wantLines(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if g, w := strings.Join(got, "\n"), strings.Join(want, "\n"); g != w {
		t.Errorf("%s is logged as\n%s\nwant\n%s", what, g, w)
	}
}

// Each change to the cluster itself is logged once, with its caller.
func TestChangesAreAudited(t *testing.T) {
	k := startKeyedMaster(t)
	ctx := t.Context()
	admin := k.dialWithTokenCert(k.createToken("ada", "admin"))
	wantLines(t, "a new token", k.takeLogLines(), `"call carried out" method=/taskraft.v1.TokenService/CreateToken by="cluster key" caller name=ada may=admin`)

	tokens := taskraftv1.NewTokenServiceClient(admin.conn)
	if _, err := tokens.RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: "none"}); err == nil {
		t.Error("a token was removed that is not there")
	}
	wantLines(t, "a failure", k.takeLogLines(), `"call failed" method=/taskraft.v1.TokenService/RemoveToken by="token ada" caller name=none err="no such token"`)

	backup, err := admin.SaveSnapshot(ctx, &taskraftv1.SaveSnapshotRequest{})
	for err == nil {
		_, err = backup.Recv()
	}
	if err != io.EOF {
		t.Fatal(err)
	}
	if _, err := admin.TransferLeadership(ctx, &taskraftv1.TransferLeadershipRequest{}); err == nil {
		t.Error("a master that is alone has handed over")
	}
	if _, err := k.SetLock(ctx, &taskraftv1.SetLockRequest{Locked: true, ValidateOnly: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.SetLock(ctx, &taskraftv1.SetLockRequest{Locked: true}); err != nil {
		t.Fatal(err)
	}
	wantLines(t, "a backup, a transfer, a trial and a lock", k.takeLogLines(),
		`"call carried out" method=/taskraft.v1.ClusterService/SaveSnapshot by="token ada" caller`,
		`"call failed" method=/taskraft.v1.ClusterService/TransferLeadership by="token ada" caller to="" err="hand leadership over: no other voter can take over"`,
		`"call carried out" method=/taskraft.v1.ClusterService/SetLock by="cluster key" caller locked=true`)

	if _, err := taskraftv1.NewTokenServiceClient(k.dialWithTokenCert(k.createToken("ci", "submit")).conn).RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: "ada"}); err == nil {
		t.Error("ci has removed a token")
	}
	if got := k.takeLogLines(); len(got) != 2 || !strings.HasPrefix(got[1], `"call refused" token=ci method=/taskraft.v1.TokenService/RemoveToken caller err="ci may not do this`) {
		t.Errorf("a refusal is logged as %q", got)
	}
}

// A caller that reads payloads or results is logged once for each queue. Workers and callers that
// see no content are not logged.
func TestReadersAreAudited(t *testing.T) {
	k := startKeyedMaster(t)
	ctx := t.Context()
	reader := k.dialWithTokenCert(k.createToken("reader", "read"))
	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch"))
	first := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", Kind: "send", Payload: []byte("secret")})
	empty := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "empty", Kind: "send"})
	a := pullTask(t, k.testMaster, "w1", 1, "mail")
	k.takeLogLines()
	for range 3 {
		for _, m := range []*testMaster{reader, watcher} {
			for _, id := range []uint64{first, empty} {
				if _, err := m.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id}); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	wantLines(t, "reading a payload", k.takeLogLines(), `"payloads read" queue=mail by="token reader" caller`)

	complete(t, k.testMaster, "w1", first, a.GetFence(), "done")
	k.takeLogLines()
	watch, err := k.WatchTasks(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Send(&taskraftv1.WatchTasksRequest{Ids: []uint64{first}}); err != nil {
		t.Fatal(err)
	}
	for ended := 0; ended == 0; {
		m, err := watch.Recv()
		if err != nil {
			t.Fatal(err)
		}
		ended = len(m.GetEnded())
	}
	wantLines(t, "watching for a result", k.takeLogLines(), `"payloads read" queue=mail by="cluster key" caller`)
	for i := range 3 {
		submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: fmt.Sprint("q", i), Kind: "send", Payload: []byte("x")})
		pullTask(t, k.testMaster, "w1", uint64(i+2), fmt.Sprint("q", i))
	}
	wantLines(t, "work", k.takeLogLines())
}
