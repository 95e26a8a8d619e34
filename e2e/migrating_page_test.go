package e2e

import (
	"testing"
	"time"
)

// TestMigratingPage runs the introductory example in docs/start/migrating.md, and checks that a
// second submit with the same unique key creates no second task.
func TestMigratingPage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	runPageBlockOnCluster(t, c, "docs/start/migrating.md")
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, time.Minute)
	if task, err := cl.Get(ctx, 1); err != nil || task.GetSpec().GetMaxAttempts() != 25 || task.GetSpec().GetUniqueKey() != "welcome-ada" {
		t.Errorf("the first task is %v (%v)", task, err)
	}
	if task, err := cl.Get(ctx, 2); err == nil {
		t.Errorf("there is a second task: %v", task)
	}
	if out, _ := runCLI(t, c, "schedule", "list", "-o", "name"); out == "" {
		t.Error("the line of the crontab has made no schedule")
	}
}
