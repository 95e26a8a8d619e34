package rpc

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/consensus/apply/kindstats"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ListKinds returns the recent statistics of each kind in the queues that the caller may watch,
// sorted by run time.
func (s *Server) ListKinds(ctx context.Context, req *taskraftv1.ListKindsRequest) (*taskraftv1.ListKindsResponse, error) {
	var v violations
	if req.GetQueue() != "" {
		v.checkQueueName("queue", req.GetQueue())
	}
	window := time.Duration(v.duration("window", req.GetWindow(), kindstats.MinWindow, kindstats.MaxWindow))
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	if err := v.err(); err != nil {
		return nil, err
	}
	query := kindstats.Query{
		Queue:   req.GetQueue(),
		Window:  cmp.Or(window, kindstats.MaxWindow),
		Visible: newRowFilter(ctx, rights.Watch).allowsQueue,
	}
	report, pos, err := s.node.KindStats(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, query)
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.ListKindsResponse{
		Kinds:      toAPIKinds(report),
		Window:     durationpb.New(query.Window),
		Covered:    durationpb.New(report.Covered),
		Incomplete: report.Incomplete,
		Position:   s.position(pos),
	}, nil
}

// toAPIKinds converts the rows of a report. Shares are relative to those rows, so they reveal
// nothing about the queues that the report omits.
func toAPIKinds(report kindstats.Report) []*taskraftv1.KindStats {
	var totalSeconds float64
	for _, row := range report.Rows {
		totalSeconds += row.RunSeconds
	}
	kinds := make([]*taskraftv1.KindStats, len(report.Rows))
	for i, row := range report.Rows {
		wholeSeconds, fraction := math.Modf(row.RunSeconds)
		k := &taskraftv1.KindStats{
			Queue:     row.Queue,
			Kind:      row.Kind,
			Other:     row.Overflow,
			RunTime:   &durationpb.Duration{Seconds: int64(wholeSeconds), Nanos: int32(fraction * 1e9)},
			Running:   row.Running,
			Stuck:     row.Stuck,
			Attempts:  row.Run.Count(),
			Succeeded: row.Succeeded,
			Failures:  row.Failures,
			Lost:      row.Lost,
			Run:       toAPIPercentiles(&row.Run),
			Wait:      toAPIPercentiles(&row.Wait),

			Ready:      row.Ready,
			MaxRunning: row.Limit.MaxRunning,
			RateLimit:  toAPIRateLimit(row.Limit.Rate()),
			HeldBy:     row.HeldBy.String(),
		}
		if totalSeconds > 0 {
			k.Share = row.RunSeconds / totalSeconds
		}
		if report.Covered > 0 {
			k.Rate = float64(k.Attempts) / report.Covered.Seconds()
		}
		if row.Running > 0 {
			k.LongestRunning = durationpb.New(row.LongestRunning)
		}
		kinds[i] = k
	}
	return kinds
}

// toAPIPercentiles returns the percentiles of a histogram, or nil if it is empty.
func toAPIPercentiles(h *kindstats.Histogram) *taskraftv1.Percentiles {
	if h.Count() == 0 {
		return nil
	}
	return &taskraftv1.Percentiles{
		P50: durationpb.New(h.Quantile(0.5)),
		P95: durationpb.New(h.Quantile(0.95)),
		P99: durationpb.New(h.Quantile(0.99)),
		Max: durationpb.New(h.Max()),
	}
}
