package rpc_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func newDeclaration(queue, cron string) *taskraftv1.CreateScheduleRequest {
	return &taskraftv1.CreateScheduleRequest{
		Name: "nightly", App: "*", Revision: cron, Spec: &taskraftv1.ScheduleSpec{Cron: cron, Task: &spec{Queue: queue, Kind: "k"}},
	}
}

func TestTenantsDeclareSchedulesOfOneName(t *testing.T) {
	k := startKeyedMaster(t)
	for _, tt := range []struct{ queue, want string }{{"shop", "nightly"}, {"blog", "blog.nightly"}} {
		tenant := scheduleClient(k.dialWithTokenCert(k.createToken(tt.queue, "submit:"+tt.queue, "work:"+tt.queue)))
		for _, cron := range []string{"@daily", "@hourly"} {
			resp, err := tenant.CreateSchedule(t.Context(), newDeclaration(tt.queue, cron))
			if s := resp.GetSchedule(); err != nil || s.GetName() != tt.want || s.GetSpec().GetCron() != cron {
				t.Errorf("%s in %s: got %v, %v, want the schedule %s", cron, tt.queue, s, err, tt.want)
			}
		}
	}
}

func TestWorkerThatMayNotStoreItsSchedule(t *testing.T) {
	k, ctx := startKeyedMaster(t), t.Context()
	worker := scheduleClient(k.dialWithTokenCert(k.createToken("worker", "work:mail")))
	_, err := worker.CreateSchedule(ctx, newDeclaration("mail", "@daily"))
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")

	applied := newDeclaration("mail", "@daily")
	applied.App, applied.Revision = "", ""
	if _, err := k.CreateSchedule(ctx, applied); err != nil {
		t.Fatal(err)
	}
	for cron, warning := range map[string]string{"@daily": "", "@hourly": "differs from its declaration"} {
		resp, err := worker.CreateSchedule(ctx, newDeclaration("mail", cron))
		wantWarning(t, cron, resp.GetWarnings(), err, warning)
		if !resp.GetExisting() || resp.GetSchedule().GetSpec().GetCron() != "@daily" {
			t.Errorf("%s: got %v, want the applied schedule", cron, resp)
		}
	}
	_, err = worker.CreateSchedule(ctx, newDeclaration("pay", "@daily"))
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
}

func TestCheckDeclarations(t *testing.T) {
	k, ctx := startKeyedMaster(t), t.Context()
	for _, queue := range []string{"shop", "blog"} {
		if _, err := k.CreateSchedule(ctx, newDeclaration(queue, "@daily")); err != nil {
			t.Fatal(err)
		}
	}
	worker := scheduleClient(k.dialWithTokenCert(k.createToken("worker", "work:blog")))
	for name, tt := range map[string]struct{ app, name, queue, kind, revision, want string }{
		"unchanged":           {"", "nightly", "blog", "k", "@daily", "nightly blog.nightly @daily"},
		"another revision":    {"", "nightly", "blog", "k", "@hourly", ""},
		"another kind":        {"", "nightly", "blog", "x", "@daily", ""},
		"another application": {"crm", "nightly", "blog", "k", "@daily", ""},
		"the stored name":     {"", "blog.nightly", "blog", "k", "@daily", ""},
		"a forbidden queue":   {"", "nightly", "shop", "k", "@daily", ""},
	} {
		declarations := []*taskraftv1.Declaration{{Name: tt.name, Queue: tt.queue, Kind: tt.kind, Revision: tt.revision}}
		resp, err := worker.CheckDeclarations(ctx, &taskraftv1.CheckDeclarationsRequest{App: tt.app, Schedules: declarations})
		got := ""
		for _, s := range resp.GetStored() {
			got += s.GetName() + " " + s.GetStoredName() + " " + s.GetCron()
		}
		if err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, tt.want)
		}
	}
}
