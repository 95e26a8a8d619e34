package rpc_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func whoAmI(ctx context.Context, m *testMaster) (*taskraftv1.WhoAmIResponse, error) {
	return taskraftv1.NewTokenServiceClient(m.conn).WhoAmI(ctx, &taskraftv1.WhoAmIRequest{})
}

func TestWhoAmI(t *testing.T) {
	k := startKeyedMaster(t)
	line := k.createToken("ci", "submit:build")
	for name, m := range map[string]*testMaster{"by TLS": k.dialWithTokenCert(line), "as a bearer": k.dialWithBearer(line)} {
		got, err := whoAmI(t.Context(), m)
		if err != nil || got.GetToken() != "ci" || strings.Join(got.GetMay(), " ") != "submit:build" || !strings.HasPrefix(got.GetPrincipal(), "client:ci/") {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
	if got, err := whoAmI(t.Context(), k.testMaster); err != nil || got.GetToken() != "" || strings.Join(got.GetMay(), " ") != "admin" {
		t.Errorf("with the cluster key: %v, %v", got, err)
	}
}

// Every kind of authentication failure is final, and reports its reason.
func TestAuthenticationFailuresGiveReason(t *testing.T) {
	k := startKeyedMaster(t)
	ctx := t.Context()
	good := k.createToken("good", "watch")
	removed := k.createToken("removed", "watch")
	renewed := k.createToken("renewed", "watch")
	elsewhere := ""
	if resp, err := k.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: "elsewhere", May: []string{"watch"}, From: []string{"10.0.0.0/8", "::1"}}); err != nil {
		t.Fatal(err)
	} else {
		elsewhere = resp.GetSecret()
	}
	if _, err := k.RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: "removed"}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.RenewToken(ctx, &taskraftv1.RenewTokenRequest{Name: "renewed", KeepOld: durationpb.New(0)}); err != nil {
		t.Fatal(err)
	}
	plain, err := grpc.NewClient(k.addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithPerRPCCredentials(bearerCredentials{good}))
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	foreign := trust.NewToken(trust.Pin{1})
	two := metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+good)
	for _, c := range []struct {
		name string
		ctx  context.Context
		m    *testMaster
		why  string
		says string
	}{
		{"removed, by TLS", ctx, k.dialWithTokenCert(removed), reason.TokenRefused, "token removed was revoked by client:"},
		{"removed", ctx, k.dialWithBearer(removed), reason.TokenRefused, "token removed was revoked by client:"},
		{"renewed", ctx, k.dialWithBearer(renewed), reason.TokenRefused, "use the new secret"},
		{"renewed, by TLS", ctx, k.dialWithTokenCert(renewed), reason.TokenRefused, "use the new secret"},
		{"from elsewhere", ctx, k.dialWithBearer(elsewhere), reason.TokenRefused, "is not accepted from 127.0.0.1"},
		{"of another cluster", ctx, k.dialWithBearer(foreign), reason.TokenRefused, "is for cluster key"},
		{"never made", ctx, k.dialWithBearer(trust.NewToken(k.key.Pin())), reason.TokenRefused, "this cluster has no token"},
		{"cut", ctx, k.dialWithBearer(good[:len(good)-3]), reason.TokenRefused, "copy the whole line again"},
		{"in quotes", ctx, k.dialWithBearer(`"` + good + `"`), reason.NoClusterKey, "without quotes"},
		{"two sets of credentials", two, k.dialWithTokenCert(good), reason.TokenRefused, "two sets of credentials"},
		{"a token and the cluster key", two, k.testMaster, reason.TokenRefused, "two sets of credentials"},
		{"two bearers", two, k.dialWithBearer(good), reason.TokenRefused, "two sets of credentials"},
		{"in plain text", ctx, &testMaster{conn: plain}, reason.TokenExposed, "the token good was sent in plaintext"},
	} {
		_, err := whoAmI(c.ctx, c.m)
		wantStatus(t, err, codes.Unauthenticated, c.why, "")
		if !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q in it", c.name, err, c.says)
		}
	}
	log := k.log.String()
	if !strings.Contains(log, `msg="token exposed in plain text: renew it" token=good`) || !strings.Contains(log, "msg=\"call refused\" method=/taskraft.v1.TokenService/WhoAmI") {
		t.Errorf("the log: %s", log)
	}
	if strings.Contains(log, good[:20]) {
		t.Error("a token's line is in the log")
	}
}

// A rejection says what the token may do instead, and how to grant the missing role.
func TestPermissionErrorNamesRemedy(t *testing.T) {
	k := startKeyedMaster(t)
	_, err := k.dialWithTokenCert(k.createToken("ci", "submit:build")).SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "mail"}})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	if got, want := status.Convert(err).Message(), "ci may submit to build, not to mail: taskraft token allow ci --may submit:mail"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Streams and waits are cancelled when their token loses the permission for them. Those of other
// tokens continue.
func TestCallsAreCancelledWhenTokenLosesPermission(t *testing.T) {
	k := startKeyedMaster(t)
	id := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail"})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch", "work"))
	stays := k.dialWithTokenCert(k.createToken("stays", "watch"))
	follow := func(m *testMaster) func() error {
		s, err := m.WatchEvents(ctx, &taskraftv1.WatchEventsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		next := func() error { _, err := s.Recv(); return err }
		if err := next(); err != nil {
			t.Fatal(err)
		}
		return next
	}
	work, err := watcher.Work(ctx)
	if err == nil {
		err = work.Send(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
			WorkerId: "w", BootId: "b", Slots: 1, Queues: []*taskraftv1.QueueWeight{{Queue: "none"}},
		}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := work.Recv(); err != nil {
		t.Fatal(err)
	}
	batch, err := k.dialWithTokenCert(k.createToken("sender", "submit")).SubmitBatch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the handler then blocks on a third message
		if err := batch.Send(&taskraftv1.SubmitBatchRequest{Tasks: []*taskraftv1.TaskSpec{{}}}); err != nil {
			t.Fatal(err)
		}
	}
	ends := map[string]func() error{
		"a worker": func() error { _, err := work.Recv(); return err },
		"events":   follow(watcher),
		"a wait": func() error {
			_, err := watcher.WaitTask(ctx, &taskraftv1.WaitTaskRequest{Id: id, Timeout: durationpb.New(time.Minute)})
			return err
		},
		"a batch": func() error { return batch.RecvMsg(new(taskraftv1.SubmitBatchResponse)) },
	}
	goesOn := follow(stays)
	over := make(chan string)
	for name, next := range ends {
		go func() {
			err := next()
			for err == nil {
				err = next()
			}
			c := status.Code(err)
			if name == "a worker" && c == codes.FailedPrecondition { // its session closed first, so a worker would call again
				err = callJSON(t, watcher.conn, "WorkerService.Heartbeat", `{"worker_id": "w", "boot_id": "b"}`)
				c = status.Code(err)
			}
			if c != codes.Unauthenticated && c != codes.PermissionDenied {
				name += " ended with " + err.Error()
			}
			over <- name
		}()
	}
	if _, err := k.UpdateToken(ctx, &taskraftv1.UpdateTokenRequest{Name: "watcher", May: []string{"submit"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: "sender"}); err != nil {
		t.Fatal(err)
	}
	for range ends {
		if name := <-over; strings.Contains(name, "ended with") {
			t.Error(name)
		}
	}
	if err := goesOn(); err != nil {
		t.Errorf("a stream of another token: %v", err)
	}
}
