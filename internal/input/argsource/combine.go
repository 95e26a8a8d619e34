package argsource

import (
	"errors"
	"fmt"
	"iter"
	"slices"
)

// join returns one input with the values of a, followed by those of b.
func join(a, b Input) Input {
	both := Input{Values: slices.Concat(a.Values, b.Values), Blanks: max(a.Blanks, b.Blanks)}
	if a.Names != nil || b.Names != nil {
		both.Names = make([]string, len(both.Values))
		copy(both.Names, a.Names)
		copy(both.Names[len(a.Values):], b.Names)
	}
	return both
}

// Product returns the Cartesian product of two sources, in which inner varies faster. It holds all
// inputs of inner in memory.
func Product(outer, inner Source) Source {
	return func(yield func(Input, error) bool) {
		var inners []Input
		for b, err := range inner {
			if err != nil {
				yield(b, err)
				return
			}
			inners = append(inners, b)
		}
		for a, err := range outer {
			if err != nil {
				yield(a, err)
				return
			}
			for _, b := range inners {
				if !yield(join(a, b), nil) {
					return
				}
			}
		}
	}
}

// ErrUneven means that the two sources that were passed to [Pair] have different lengths.
var ErrUneven = errors.New("the lists that :::+ or ::::+ pairs have different lengths")

// Pair zips two sources: it joins the first input of left with the first of right, and so on. If
// one source is shorter, the final error is ErrUneven. Blank lines must be at the same positions in
// both.
func Pair(left, right Source) Source {
	return func(yield func(Input, error) bool) {
		next, stop := iter.Pull2(right)
		defer stop()
		for a, errA := range left {
			b, errB, more := next()
			if !more {
				errB = ErrUneven
			} else if errA == nil && errB == nil && a.Blanks != b.Blanks {
				errB = fmt.Errorf("only one of the paired lists has a blank line before %.60q, which would shift the pairs: fill it in, or remove it", join(a, b).Values)
			}
			if err := errors.Join(errA, errB); !yield(join(a, b), err) || err != nil {
				return
			}
		}
		if _, _, more := next(); more {
			yield(Input{}, ErrUneven)
		}
	}
}

// Group joins up to n consecutive inputs into one.
func Group(source Source, n int) Source {
	return func(yield func(Input, error) bool) {
		var group Input
		count := 0
		for in, err := range source {
			if err != nil {
				yield(in, err)
				return
			}
			group.Values = append(group.Values, in.Values...)
			group.Blanks += in.Blanks
			count++
			if count == n {
				if !yield(group, nil) {
					return
				}
				group, count = Input{}, 0
			}
		}
		if count > 0 {
			yield(group, nil)
		}
	}
}
