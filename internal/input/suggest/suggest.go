// Package suggest suggests corrections for misspelled words.
package suggest

import "iter"

// Closest returns the known name that is most similar to word, or "" if none is close enough to be
// a likely correction.
func Closest(word string, known iter.Seq[string]) string {
	best, bestCost := "", max(len(word)/3, min(len(word)/2, 2))+1
	for name := range known {
		if cost := editDistance(word, name); cost < bestCost {
			best, bestCost = name, cost
		}
	}
	return best
}

// editDistance returns the Levenshtein distance: the number of insertions, deletions and
// substitutions that turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}
