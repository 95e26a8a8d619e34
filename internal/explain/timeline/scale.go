package timeline

import (
	"slices"
	"time"
)

// Scale maps times to positions between 0 and 1, for drawing. A part's width is proportional to its
// duration, but has a minimum, so that three short attempts stay visible after three days of
// waiting.
type Scale struct {
	boundaryTimes []time.Time // the start of each period of the timeline, and the end of the last
	positions     []float64
}

// NewScale returns the [Scale] for drawing a timeline that consists of parts. minShare is the
// minimum width of a period, as a fraction of the total duration.
func NewScale(parts []Part, minShare float64) *Scale {
	s, sum := new(Scale), 0.0
	periods := slices.DeleteFunc(slices.Clone(parts), func(p Part) bool { return p.Kind == Moment })
	if len(periods) == 0 {
		return s
	}
	totalSeconds := periods[len(periods)-1].To.Sub(periods[0].From).Seconds()
	for i := range periods {
		s.boundaryTimes = append(s.boundaryTimes, periods[i].From)
		s.positions = append(s.positions, sum)
		sum += max(periods[i].Took().Seconds()/max(totalSeconds, 1e-9), minShare)
	}
	s.boundaryTimes = append(s.boundaryTimes, periods[len(periods)-1].To)
	s.positions = append(s.positions, sum)
	for i := range s.positions {
		s.positions[i] /= sum
	}
	return s
}

// At returns the position of a time.
func (s *Scale) At(t time.Time) float64 {
	i, _ := slices.BinarySearchFunc(s.boundaryTimes, t, time.Time.Compare)
	switch {
	case len(s.boundaryTimes) == 0 || i == 0:
		return 0
	case i == len(s.boundaryTimes):
		return 1
	}
	part := s.boundaryTimes[i].Sub(s.boundaryTimes[i-1]).Seconds()
	return s.positions[i-1] + (s.positions[i]-s.positions[i-1])*t.Sub(s.boundaryTimes[i-1]).Seconds()/max(part, 1e-9)
}
