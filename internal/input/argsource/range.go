package argsource

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// spanPattern matches one comma-separated part of a range: 7, 1-100, 1..100, or a span with a step,
// as in 0-100:5 and 0..100..5.
var spanPattern = regexp.MustCompile(`^(-?\d{1,18})(?:(?:-|\.\.)(-?\d{1,18})(?:(?::|\.\.)(\d{1,18}))?)?$`)

// Range returns the integers of a list such as "1,3,10-20:2", which is the syntax of Slurm's job
// arrays. A span includes both ends and can count down, and 001-100 keeps its leading zeros. 1-0
// and 0--1 are empty, because scripts produce them when they have zero items.
func Range(list string) (Source, error) {
	type numbers struct {
		from, to, step int64
		width          int
	}
	var spans []numbers
	for part := range strings.SplitSeq(list, ",") {
		found := spanPattern.FindStringSubmatch(strings.TrimSpace(part))
		if found == nil {
			return nil, fmt.Errorf("%.40q is not a range such as 1-100, 0-100:5 or 1,3,7", part)
		}
		number := func(text string, fallback int64) int64 {
			if n, err := strconv.ParseInt(text, 10, 64); err == nil {
				return n
			}
			return fallback
		}
		s := numbers{from: number(found[1], 0), step: number(found[3], 1)}
		s.to = number(found[2], s.from)
		if s.step == 0 {
			return nil, fmt.Errorf("%q has a step of 0", part)
		}
		if s.to == s.from-1 && (s.from == 0 || s.from == 1) && found[3] == "" && !strings.Contains(part, "..") {
			continue
		}
		if s.to < s.from {
			s.step = -s.step
		}
		for _, end := range found[1:3] {
			if len(end) > 1 && end[0] == '0' {
				s.width = max(len(found[1]), len(found[2]))
			}
		}
		spans = append(spans, s)
	}
	return func(yield func(Input, error) bool) {
		for _, s := range spans {
			for i := range (s.to-s.from)/s.step + 1 {
				if !yield(Input{Values: []string{fmt.Sprintf("%0*d", s.width, s.from+i*s.step)}}, nil) {
					return
				}
			}
		}
	}, nil
}
