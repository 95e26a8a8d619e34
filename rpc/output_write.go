package rpc

import (
	"context"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// WriteOutput stores output of a worker's attempts.
func (s *Server) WriteOutput(ctx context.Context, req *taskraftv1.WriteOutputRequest) (*taskraftv1.WriteOutputResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	if err := v.err(); err != nil {
		return nil, err
	}
	chunks, err := parseOutput(req.GetOutput())
	if err != nil {
		return nil, err
	}
	rules, err := s.node.WriteOutput(ctx, req.GetWorkerId(), chunks)
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.WriteOutputResponse{Position: s.position(s.node.Position())}
	for _, fence := range slices.Sorted(maps.Keys(rules)) {
		out.Limits = append(out.Limits, &taskraftv1.OutputLimit{Fence: fence, Offset: rules[fence].Limit})
	}
	return out, nil
}
