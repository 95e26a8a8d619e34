package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Every way to print or log a Config shows only the id of its token.
func TestConfigHidesItsToken(t *testing.T) {
	line := trust.NewToken(trust.Pin{1})
	token, err := trust.ParseToken(line)
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{ID: "w1", Token: line}
	var log bytes.Buffer
	for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
		slog.New(h).Info("start", "cfg", cfg, "pointer", &cfg)
	}
	for _, text := range []string{
		fmt.Sprintf("%v", cfg), fmt.Sprintf("%+v", cfg), fmt.Sprintf("%#v", cfg), fmt.Sprintf("%+v", &cfg), fmt.Sprintf("%s", cfg), log.String(),
	} {
		if strings.Contains(text, line[7:20]) || !strings.Contains(text, token.ID().Short()) || !strings.Contains(text, "w1") {
			t.Errorf("printed as %s", text)
		}
	}
}

// If a worker's token lacks or loses the work role on one of its queues, Run returns an error that
// gives the reason.
func TestRunFailsWithoutPermission(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want error
	}{
		"no right": {rejectionWithReason(codes.PermissionDenied, "NO_RIGHT"), leaderconn.ErrNotAllowed},
		"removed":  {rejectionWithReason(codes.Unauthenticated, "TOKEN_REMOVED"), leaderconn.ErrNotTrusted},
	} {
		t.Run(name, func(t *testing.T) {
			ms := newFakeMasters(t, 1)
			r := startWorker(t, ms, Config{Default: echoHandler})
			ms.accept().breakStream(c.err) // the stream had been accepted before
			err := r.awaitExit()
			if !errors.Is(err, c.want) || err.Error() != "attach worker w1: ci may work on a, not on b" {
				t.Errorf("ended with %v", err)
			}
		})
	}
}

// rejectionWithReason builds an error as the masters return it. The reason is a string because this
// package has no constants for these reasons.
func rejectionWithReason(code codes.Code, errorReason string) error {
	st, err := status.New(code, "ci may work on a, not on b").WithDetails(&errdetails.ErrorInfo{Reason: errorReason, Domain: reason.Domain})
	if err != nil {
		panic(err)
	}
	return st.Err()
}

// A push worker polls its token's permissions, because it has no stream that the masters could
// reject.
func TestPushWorkerPollsItsPermissions(t *testing.T) {
	ms := newFakeMasters(t, 1)
	may := atomic.Pointer[[]string]{}
	may.Store(&[]string{"submit", "work:mail,sms"})
	var asked atomic.Int32
	ms.Call = func(context.Context, *leaderconntest.Master, proto.Message) (proto.Message, error) {
		if asked.Add(1) == 3 {
			may.Store(&[]string{"submit", "work:mail"})
		}
		return &taskraftv1.WhoAmIResponse{Token: "ci", May: *may.Load()}, nil
	}
	f, err := leaderconn.New(leaderconn.Config{Masters: ms.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := &worker{cfg: Config{ID: "w1", Queues: []Queue{{Name: "mail"}, {Name: "sms"}}}, leaderConn: f}
	err = w.watchPermissions(t.Context(), time.Millisecond)
	if !errors.Is(err, leaderconn.ErrNotAllowed) || !strings.Contains(err.Error(), "ci may not work on sms") || asked.Load() != 3 {
		t.Errorf("after %d questions: %v", asked.Load(), err)
	}
}
