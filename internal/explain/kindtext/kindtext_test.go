package kindtext

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestTexts(t *testing.T) {
	type K = taskraftv1.KindStats
	coverage := func(covered time.Duration) string {
		return Coverage(&taskraftv1.ListKindsResponse{Window: durationpb.New(5 * time.Minute), Covered: durationpb.New(covered)})
	}
	for _, tt := range []struct{ got, want string }{
		{Kind(&K{}), "(no kind)"},
		{Kind(&K{Other: true}), "(other kinds)"},
		{Queue(&K{Other: true}), "(other queues)"},
		{Share(&K{Share: 0.001}), "<1%"},
		{Share(&K{Share: 0.426}), "43%"},
		{Rate(&K{Rate: 1234.4}), "1234/s"},
		{Rate(&K{Rate: 0.5}), "30.0/min"},
		{Rate(&K{Rate: 1.0 / 1800}), "2.0/h"},
		{coverage(320 * time.Second), "Covers the last 5m20s."},
		{coverage(42 * time.Second), "Covers only the last 42s of 5m: this master has no earlier statistics."},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
