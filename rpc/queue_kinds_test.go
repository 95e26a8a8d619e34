package rpc_test

import (
	"math"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestListKindsShowsOnlyPermittedQueues(t *testing.T) {
	k := startKeyedMaster(t)
	submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "video", Kind: "encode"})
	pullTask(t, k.testMaster, "w1", 1, "video")
	id := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", Kind: "send"})
	complete(t, k.testMaster, "w2", id, pullTask(t, k.testMaster, "w2", 1, "mail").GetFence(), "")

	all, err := k.ListKinds(t.Context(), &taskraftv1.ListKindsRequest{})
	if err != nil || len(all.GetKinds()) != 2 || all.GetWindow().AsDuration() != time.Hour {
		t.Fatalf("got %v, %v", all, err)
	}
	encode, send := all.GetKinds()[0], all.GetKinds()[1]
	if encode.GetKind() != "encode" || encode.GetRunning() != 1 || encode.GetLongestRunning() == nil || encode.GetRun() != nil || encode.GetWait() == nil {
		t.Errorf("the running kind: %v", encode)
	}
	if send.GetSucceeded() != 1 || send.GetRun().GetP50().AsDuration() <= 0 || math.Abs(encode.GetShare()+send.GetShare()-1) > 1e-9 {
		t.Errorf("the finished kind: %v", send)
	}
	if covered := all.GetCovered().AsDuration(); covered >= time.Hour || math.Abs(send.GetRate()*covered.Seconds()-1) > 1e-9 {
		t.Errorf("one attempt in %v has the rate %v", covered, send.GetRate())
	}

	team := k.dialWithBearer(k.createToken("team", "watch:mail"))
	own, err := team.ListKinds(t.Context(), &taskraftv1.ListKindsRequest{})
	if kinds := own.GetKinds(); err != nil || len(kinds) != 1 || kinds[0].GetQueue() != "mail" || kinds[0].GetShare() != 1 {
		t.Errorf("with a token for one queue: %v, %v", own, err)
	}
	_, err = team.ListKinds(t.Context(), &taskraftv1.ListKindsRequest{Queue: "video"})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
}

func TestListKindsRejectsBadInput(t *testing.T) {
	m := startMaster(t)
	for _, window := range []time.Duration{-time.Minute, 0, 59 * time.Second, time.Hour + 1} {
		_, err := m.ListKinds(t.Context(), &taskraftv1.ListKindsRequest{Window: durationpb.New(window)})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "window")
	}
	_, err := m.ListKinds(t.Context(), &taskraftv1.ListKindsRequest{Queue: "../q"})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "queue")
}
