package app

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitNoticeComesAfterASecond(t *testing.T) {
	refused := errors.New("n1:7400 connection refused")
	const notice = "taskraft: waiting for a master, up to 3s for each call (--call-timeout): n1:7400 connection refused\n"
	for _, tt := range []struct {
		name        string
		runsFor     time.Duration
		unreachable error
		want        string
	}{
		{"a quick command", 999 * time.Millisecond, refused, ""},
		{"no master", 1001 * time.Millisecond, refused, notice},
		{"only once", time.Hour, refused, notice},
		{"a master has answered", time.Hour, nil, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var errOut strings.Builder
			a := &App{Err: &errOut}
			a.Config.CallTimeout = 3 * time.Second
			stop := a.startWaitNotice(func() error { return tt.unreachable })
			time.Sleep(tt.runsFor)
			stop()
			time.Sleep(time.Hour)
			synctest.Wait()
			if got := errOut.String(); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
			}
		})
	}
}
