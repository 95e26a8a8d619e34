package rpc_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Any token may get a master's status, but seeing the addresses of plaintext callers requires the
// watch role in all queues.
func TestStatusHidesPlaintextCallers(t *testing.T) {
	k := startKeyedMaster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for err := k.node.SetLock(ctx, false, false); err != nil; err = k.node.SetLock(ctx, false, false) { // the node may be busy with a change of its own
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.Fatal(err)
		}
	}
	plain, err := grpc.NewClient(k.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	status := func(c grpc.ClientConnInterface) *taskraftv1.GetStatusResponse {
		t.Helper()
		got, err := taskraftv1.NewClusterServiceClient(c).GetStatus(t.Context(), &taskraftv1.GetStatusRequest{}, grpc.WaitForReady(true))
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	status(plain)
	for may, want := range map[string]int{"submit": 0, "watch:mail": 0, "watch": 1} {
		got := status(k.dialWithTokenCert(k.createToken("t"+may[:2]+may[len(may)-1:], may)).conn)
		if len(got.GetPlainCallers()) != want || got.GetName() != "n1" {
			t.Errorf("%s: %v, want %d callers", may, got, want)
		}
	}
}
