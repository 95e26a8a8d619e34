package dashboard

import "time"

// minRiseSamples is the number of measurements that are needed both before and after a point in
// time, to report that their mean has increased there.
const minRiseSamples = 10

// meanRise is a lasting increase of a mean.
type meanRise struct {
	Since         time.Time
	Before, After float64
	sampleCount   float64 // the number of measurements after the increase
}

// stepSamples has the number and the sum of the measurements in one time step, and the step's start
// in Unix seconds.
type stepSamples struct {
	at     int64
	n, sum float64
}

// findRise detects a change point. It splits a series where the means before and after differ most
// significantly, which is the split with the least squared error. It returns nil unless the mean
// has risen, and the last quarter of the later samples is still closer to the new mean than to the
// old one.
func findRise(series []stepSamples) *meanRise {
	var all, before stepSamples
	for _, s := range series {
		all.n, all.sum = all.n+s.n, all.sum+s.sum
	}
	var best *meanRise
	bestScore := 0.0
	for _, s := range series {
		if n := all.n - before.n; before.n >= minRiseSamples && n >= minRiseSamples {
			r := meanRise{time.Unix(s.at, 0), before.sum / before.n, (all.sum - before.sum) / n, n}
			if step := r.After - r.Before; step > 0 && step*step*before.n*n > bestScore {
				best, bestScore = &r, step*step*before.n*n
			}
		}
		before.n, before.sum = before.n+s.n, before.sum+s.sum
	}
	if best == nil {
		return nil
	}
	var last stepSamples
	for i := len(series) - 1; last.n < max(best.sampleCount/4, minRiseSamples); i-- {
		last.n, last.sum = last.n+series[i].n, last.sum+series[i].sum
	}
	if last.sum/last.n < (best.Before+best.After)/2 {
		return nil
	}
	return best
}
