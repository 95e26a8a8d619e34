package rpc_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A page of schedules can end at any valid name, even one that a queue could not have.
func TestSchedulePageEndsAtAnyName(t *testing.T) {
	c := taskraftv1.NewScheduleServiceClient(startMaster(t).conn)
	want := []string{"Nightly", strings.Repeat("a", 128), "last"}
	for _, name := range want {
		if _, err := c.CreateSchedule(t.Context(), newScheduleRequest(name, "@daily")); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	req := &taskraftv1.ListSchedulesRequest{PageSize: 1}
	for range want {
		page, err := c.ListSchedules(t.Context(), req)
		if err != nil {
			t.Fatalf("the page after %q: %v", got, err)
		}
		for _, schedule := range page.GetSchedules() {
			got = append(got, schedule.GetName())
		}
		req.PageToken = page.GetNextPageToken()
	}
	if !slices.Equal(got, want) || req.GetPageToken() != "" {
		t.Errorf("got %q and the token %q, want %q and no token", got, req.GetPageToken(), want)
	}
}
