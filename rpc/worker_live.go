package rpc

import (
	"math"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Workers send progress and live output with their heartbeats. Rejecting a heartbeat because of
// them would cost the worker its session, and make all its tasks start again. So invalid progress
// is corrected, and invalid output is dropped.

// parseProgress converts the progress of running attempts, and clamps each value to its valid
// range.
func parseProgress(in []*taskraftv1.Progress) []*leader.Progress {
	out := make([]*leader.Progress, len(in))
	for i, p := range in {
		total := max(p.GetTotal(), p.GetDone()) // for example, an import may find more rows than it first counted
		fraction := p.GetFraction()
		if total > 0 {
			fraction = float64(p.GetDone()) / float64(total)
		}
		if math.IsNaN(fraction) {
			fraction = 0
		}
		out[i] = &leader.Progress{
			Task: p.GetTask(), Fence: p.GetFence(), Fraction: min(max(fraction, 0), 1), Done: p.GetDone(), Total: total,
			Message: fsm.Clip(strings.Map(controlToSpace, p.GetMessage()), fsm.MaxProgressMessage),
		}
	}
	return out
}

func controlToSpace(r rune) rune {
	if isControl(r) {
		return ' '
	}
	return r
}

// parseOutput converts the valid chunks of output, and returns an error that describes the invalid
// ones.
func parseOutput(chunks []*taskraftv1.OutputChunk) (valid []leader.Output, _ error) {
	var v violations
	for _, o := range chunks {
		switch stream := o.GetStream(); {
		case len(o.GetData()) > leader.MaxLiveOutputBytes:
			v.add("output.data", "task %d: got %d bytes, want at most %d", o.GetTask(), len(o.GetData()), leader.MaxLiveOutputBytes)
		case o.GetOffset() > maxOutputOffset:
			v.add("output.offset", "task %d: got %d, want at most %d", o.GetTask(), o.GetOffset(), uint64(maxOutputOffset))
		case len(o.GetData()) > 0 && stream != taskraftv1.OutputStream_STDOUT && stream != taskraftv1.OutputStream_STDERR:
			v.add("output.stream", "task %d: got %d, want STDOUT or STDERR", o.GetTask(), stream)
		default:
			valid = append(valid, leader.Output{
				Task: o.GetTask(), Fence: o.GetFence(), Attempt: o.GetAttempt(), Offset: o.GetOffset(),
				Stream: uint8(stream), Data: o.GetData(), End: o.GetEnd(),
			})
		}
	}
	return valid, v.err()
}
