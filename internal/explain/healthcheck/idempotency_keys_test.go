package healthcheck_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestIdempotencyKeysAreReportedWhenSpaceIsLow(t *testing.T) {
	for alarm, want := range map[string][]string{
		"MEMORY_FILLING": {"clicks"}, "MEMORY_LOW": {"clicks"}, "DISK_FILLING": {"clicks"}, "DISK_LOW": {"clicks"}, "SLOW_DISK": nil,
	} {
		status := &taskraftv1.GetStatusResponse{Name: "a", Alarms: []string{alarm}}
		var l healthcheck.List
		l.CheckMasters(&healthcheck.Cluster{Leader: "a", Masters: []healthcheck.Master{{Name: "a", Status: status}}})
		l.CheckQueues([]*taskraftv1.Queue{{Name: "mail", RequestIds: 500}, {Name: "clicks", RequestIds: 18_000_000}})
		var got []string
		for _, f := range l.Findings {
			if strings.Contains(f.Do, "--idempotency-window") {
				got = append(got, f.Queue)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %s: named %q, want %q", alarm, got, want)
		}
	}
}
