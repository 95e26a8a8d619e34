package exit

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
)

func TestAnUnknownOutcomeOutranksOtherErrors(t *testing.T) {
	lastTry, err := status.New(codes.Unavailable, "no leader").WithDetails(&errdetails.ErrorInfo{Domain: reason.Domain, Reason: reason.NoLeader})
	if err != nil {
		t.Fatal(err)
	}
	uncertain := fmt.Errorf("cancel task: %w", errors.Join(client.ErrUncertain, lastTry.Err()))
	if got := Classify(uncertain).Code; got != Deadline {
		t.Errorf("got the exit code %d, want %d", got, Deadline)
	}
	if Worse(NoLeader, Deadline) != Deadline || Worse(Deadline, Conflict) != Deadline {
		t.Error("another error hides an unknown outcome")
	}
}
