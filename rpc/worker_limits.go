package rpc

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxKindLimits     = 1000 // per worker
	maxRunningPerKind = 1_000_000
)

// parseKindLimits validates the limits that a worker announces for its kinds.
func (v *violations) parseKindLimits(in []*taskraftv1.KindLimit) []fsm.KindLimit {
	if len(in) == 0 {
		return nil
	}
	if len(in) > maxKindLimits {
		v.add("limits", "got %d, want at most %d", len(in), maxKindLimits)
		return nil
	}
	out := make([]*fsmpb.KindLimit, len(in))
	seen := make(map[string]bool, len(in))
	for i, limit := range in {
		at := fmt.Sprintf("limits[%d]", i)
		v.text(at+".kind", limit.GetKind(), tasklimit.MaxKind)
		switch {
		case limit.GetKind() == "":
			v.add(at+".kind", "missing: to limit tasks without a kind, limit their queue")
		case seen[limit.GetKind()]:
			v.add(at+".kind", "%s appears twice", quoted(limit.GetKind()))
		case limit.GetMaxRunning() > maxRunningPerKind:
			v.add(at+".max_running", "got %d, want at most %d", limit.GetMaxRunning(), maxRunningPerKind)
		case limit.GetMaxRunning() == 0 && limit.GetRate() == nil:
			v.add(at, "want max_running or rate")
		}
		seen[limit.GetKind()] = true
		out[i] = &fsmpb.KindLimit{Kind: limit.GetKind(), MaxRunning: limit.GetMaxRunning(), Rate: v.parseRateLimit(at+".rate", limit.GetRate())}
	}
	return fsm.KindLimitsFromProto(out)
}

func toAPIKindLimits(in []fsm.KindLimit) (out []*taskraftv1.KindLimit) {
	for _, limit := range in {
		out = append(out, &taskraftv1.KindLimit{Kind: limit.Kind, MaxRunning: limit.MaxRunning, Rate: toAPIRateLimit(limit.Rate())})
	}
	return out
}
