package main

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

// trial is one measurement on a new cluster.
type trial struct {
	*bench
	variant
	arrival      arrival
	masterBinary string
	round        int
	readings     *seriesList
}

// variant identifies a configuration. Trials of the same variant are repetitions of one
// measurement.
type variant struct {
	shape   shape.Shape
	pattern string // the name of the arrival pattern
	earlier bool   // the trial runs the binary of -against
}

func (v variant) String() string {
	if v.earlier {
		return fmt.Sprintf("%s, %s, earlier version", v.shape, v.pattern)
	}
	return fmt.Sprintf("%s, %s", v.shape, v.pattern)
}

// metric is something that trials measure, with its targets.
type metric struct {
	name, unit      string
	want            target
	targetVsBare    target // target in percent of the same metric for bare tasks
	targetVsEarlier target // target for bare tasks, in percent of the earlier version's reading
}

// series holds the readings of one metric in one variant, keyed by round. A failed trial leaves a
// gap.
type series struct {
	metric
	variant
	step   string
	values map[int]float64
}

// seriesList holds all series of a comparison, in the order of their first readings.
type seriesList []*series

func (all seriesList) find(what string, v variant) *series {
	i := slices.IndexFunc(all, func(s *series) bool { return s.name == what && s.variant == v })
	if i < 0 {
		return nil
	}
	return all[i]
}

// record adds a reading of this trial.
func (t *trial) record(m metric, value float64) {
	s := t.readings.find(m.name, t.variant)
	if s == nil {
		s = &series{metric: m, variant: t.variant, step: t.step, values: map[int]float64{}}
		*t.readings = append(*t.readings, s)
	}
	s.values[t.round] = value
	t.logf("turn %d, %s: %s: %s %s", t.round+1, t.variant, m.name, formatNumber(value), m.unit)
}

// loadConfig returns the trial's load for a cluster.
func (t *trial) loadConfig(c *localcluster.Cluster) loadgen.Config {
	cfg := t.completeLoadConfig(c, t.arrival.load)
	cfg.Shape = t.shape
	return cfg
}

// onCluster calls use with three new masters.
func (t *trial) onCluster(ctx context.Context, use func(context.Context, *localcluster.Cluster) error) error {
	return t.withBinary(ctx, t.masterBinary, 3, "", nil, use)
}

// runTrials runs a trial for each arrival pattern, shape and binary in every round, and records the
// medians.
func (b *bench) runTrials(ctx context.Context, shapes []shape.Shape, patterns []arrival, run func(*trial, context.Context) error) error {
	var all seriesList
	binaries := []bool{false}
	if b.against != "" {
		binaries = append(binaries, true)
	}
	for round := range b.turns {
		for _, a := range patterns {
			for _, s := range shapes {
				for _, earlier := range binaries {
					t := &trial{bench: b, variant: variant{s, a.name, earlier}, arrival: a, masterBinary: b.binary, round: round, readings: &all}
					if earlier {
						t.masterBinary = b.against
					}
					if err := run(t, ctx); ctx.Err() != nil {
						b.summarize(all)
						return context.Cause(ctx)
					} else if err != nil {
						b.logf("turn %d, %s: failed", round+1, t.variant)
						b.failedTrials = append(b.failedTrials, fmt.Errorf("%s: %s: %w", b.step, t.variant, err))
					}
				}
			}
		}
		slices.Reverse(binaries) // alternate, so that neither binary always inherits the other's dirty pages
	}
	b.summarize(all)
	return nil
}

// summarize turns the readings into figures. Targets apply only to the binary under test.
func (b *bench) summarize(all seriesList) {
	for _, s := range all {
		name := fmt.Sprintf("%s: %s", s.variant, s.name)
		if s.earlier {
			b.addFigure(s.step, name, s.median(), s.unit, target{})
			continue
		}
		b.addFigure(s.step, name, s.median(), s.unit, s.want)
		if percent, ok := s.percentOf(all.find(s.name, variant{shape.Bare, s.pattern, false})); ok && s.shape != shape.Bare && s.targetVsBare != (target{}) {
			b.addFigure(s.step, name+" against bare", percent, "%", s.targetVsBare)
		}
		if percent, ok := s.percentOf(all.find(s.name, variant{s.shape, s.pattern, true})); ok {
			var want target
			if s.shape == shape.Bare {
				want = s.targetVsEarlier
			}
			b.addFigure(s.step, name+" against the earlier version", percent, "%", want)
		}
	}
}

func (s *series) median() float64 { return median(slices.Collect(maps.Values(s.values))) }

// percentOf returns the median ratio, in percent, of s to base over the rounds that both have. It
// returns false if base is nil or there is no such round.
func (s *series) percentOf(base *series) (float64, bool) {
	var percents []float64
	for round, value := range s.values {
		if base != nil && base.values[round] > 0 {
			percents = append(percents, 100*value/base.values[round])
		}
	}
	if len(percents) == 0 {
		return 0, false
	}
	return median(percents), true
}

// filterShapes returns the shapes of -shapes for which keep is true.
func (b *bench) filterShapes(keep func(shape.Shape) bool) []shape.Shape {
	shapes := slices.DeleteFunc(slices.Clone(b.shapes), func(s shape.Shape) bool { return !keep(s) })
	if len(shapes) == 0 {
		b.logf("skipped: it does not apply to the selected shapes")
	}
	return shapes
}
