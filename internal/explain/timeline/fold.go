package timeline

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

const (
	// minFoldedMoments is the minimum number of consecutive similar instants, such as recorded
	// steps, that the timeline replaces with one summary.
	minFoldedMoments = 6
	// minFoldedAttempts is the minimum number of consecutive similar attempts that the timeline
	// shortens with a summary.
	minFoldedAttempts = 4
)

// Folded returns a shortened timeline, in which summaries replace repetitions. The result usually
// has at most limit parts. It keeps the start and the end of the timeline and, if possible, every
// part that differs from its neighbours.
func (l *Life) Folded(limit int) []Part {
	parts := foldMoments(l.mergeShortWaits())
	if len(parts) <= limit {
		return parts
	}
	parts = foldSimilarAttempts(parts)
	if len(parts) <= limit {
		return parts
	}
	return foldMiddle(parts, limit)
}

// mergeShortWaits returns the parts with each short wait for a worker merged into the wait before
// it, because such a wait is of no interest.
func (l *Life) mergeShortWaits() []Part {
	var out []Part
	short := l.To.Sub(l.From) / 50
	for i := range l.Parts {
		p := &l.Parts[i]
		if n := len(out) - 1; n >= 0 && isUnexplainedWorkerWait(p) && out[n].Kind == Wait && out[n].Task == 0 && p.Took() < max(short, out[n].Took()/4) {
			out[n].To = p.To
			continue
		}
		out = append(out, *p)
	}
	return out
}

// isUnexplainedWorkerWait reports whether p is a finished wait for a worker for which no particular
// reason, such as a paused queue, is known.
func isUnexplainedWorkerWait(p *Part) bool {
	return p.Kind == Wait && !p.Open && p.Why == "" && p.What == "waited "+workerWait.What
}

// foldMoments replaces a long sequence of Moment parts by one summary part, if they all have the
// same description. An example is a workflow that records many steps in a row.
func foldMoments(parts []Part) []Part {
	var out []Part
	for i := 0; i < len(parts); {
		end := i + 1
		for end < len(parts) && parts[i].Kind == Moment && parts[end].Kind == Moment && parts[end].What == parts[i].What && parts[end].Task == 0 {
			end++
		}
		if end-i < minFoldedMoments {
			out = append(out, parts[i:end]...)
		} else {
			p := Part{From: parts[i].From, To: parts[end-1].To, Parts: parts[i:end], What: parts[i].What, Bad: parts[i].Bad}
			if parts[i].Name != "" {
				p.Name = fmt.Sprintf("%s … %s", parts[i].Name, parts[end-1].Name)
			}
			p.Why = fmt.Sprintf("%d of them", end-i)
			out = append(out, p)
		}
		i = end
	}
	return out
}

// attemptRange is a range of indexes in a slice of timeline parts. It starts at one attempt, and
// ends just before the next.
type attemptRange struct{ from, to int }

func splitByAttempt(parts []Part) []attemptRange {
	var out []attemptRange
	for i := range parts {
		if parts[i].Kind != Run {
			continue
		}
		if len(out) > 0 {
			out[len(out)-1].to = i
		}
		out = append(out, attemptRange{i, len(parts)})
	}
	return out
}

// similarityKey returns a string by which to compare sequences of timeline parts. The string
// ignores digits, and finished waits for a worker that had no particular reason.
func similarityKey(parts []Part) string {
	var b strings.Builder
	for i := range parts {
		p := &parts[i]
		if isUnexplainedWorkerWait(p) {
			continue
		}
		fmt.Fprint(&b, p.Kind, p.Open, p.Cause, "\x00", p.What, "\x00", p.Why, "\x00", p.Text, "\x00")
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, b.String())
}

// foldSimilarAttempts shortens each long run of similar attempts in a timeline. It keeps the run's
// first and last attempt, and replaces those in between with one summary.
func foldSimilarAttempts(parts []Part) []Part {
	spans := splitByAttempt(parts)
	if len(spans) == 0 {
		return parts
	}
	out := slices.Clone(parts[:spans[0].from])
	for i := 0; i < len(spans); {
		end, key := i+1, similarityKey(parts[spans[i].from:spans[i].to])
		for end < len(spans) && similarityKey(parts[spans[end].from:spans[end].to]) == key {
			end++
		}
		if end-i < minFoldedAttempts {
			out = append(out, parts[spans[i].from:spans[end-1].to]...)
		} else {
			out = append(out, parts[spans[i].from:spans[i].to]...)
			out = append(out, foldAttempts(parts[spans[i+1].from:spans[end-1].from]))
			out = append(out, parts[spans[end-1].from:spans[end-1].to]...)
		}
		i = end
	}
	return out
}

// foldMiddle shortens a timeline to about limit parts. It keeps the start and the end, and replaces
// the attempts in between with one summary, whether or not they are similar.
func foldMiddle(parts []Part, limit int) []Part {
	spans := splitByAttempt(parts)
	first := slices.IndexFunc(spans, func(r attemptRange) bool { return r.to > limit/3 })
	last := slices.IndexFunc(spans, func(r attemptRange) bool { return len(parts)-r.from <= limit/2 })
	if first < 0 || last < 0 || last-first < 2 {
		return parts
	}
	out := slices.Clone(parts[:spans[first].to])
	out = append(out, foldAttempts(parts[spans[first].to:spans[last].from]))
	return append(out, parts[spans[last].from:]...)
}

// foldAttempts returns one summary, of the kind [Fold], for a stretch of a timeline: several
// attempts and whatever followed each. parts must contain an attempt.
func foldAttempts(parts []Part) Part {
	f := Part{Kind: Fold, From: parts[0].From, To: parts[0].To}
	var runs []*Part
	counts := make(map[string]int)
	for i := range parts {
		p := &parts[i]
		if p.Kind == Fold {
			f.Parts = append(f.Parts, p.Parts...)
		} else {
			f.Parts = append(f.Parts, *p)
		}
		if p.Kind != Moment {
			f.To = p.To
		}
	}
	for i := range f.Parts {
		if p := &f.Parts[i]; p.Kind == Run {
			runs = append(runs, p)
			counts[p.Outcome()]++
			f.Bad = f.Bad || p.Bad
		}
	}
	f.What = fmt.Sprintf("%d more attempts", len(runs))
	if a, b := runs[0].Attempt, runs[len(runs)-1].Attempt; a > 0 && b > a {
		f.What = fmt.Sprintf("attempts %d to %d", a, b)
	}
	f.Cause, f.Text = runs[0].Cause, runs[len(runs)-1].Text
	if len(counts) > 1 {
		f.Cause, f.Text = "", ""
	}
	var words []string
	for outcome, n := range counts {
		words = append(words, fmt.Sprintf("%d %s", n, outcome))
	}
	slices.Sort(words)
	f.Why = strings.Join(words, ", ")
	return f
}
