package crontab

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// minSimilarity is how similar two commands with different programs must be for one to count as an
// edit of the other, as when a script was renamed.
const minSimilarity = 0.5

// MatchEditedJobs finds the jobs in after that are edited versions of jobs in before, and maps each
// index in after to the index in before. An edit keeps either the program, or the cron rule and
// most of the command. The most similar commands are paired first. The rule only breaks ties,
// because users sometimes swap the times of their jobs.
func MatchEditedJobs(before, after []Job) map[int]int {
	type pair struct {
		from, to   int
		similarity float64
		otherRule  int // 1 if the cron expressions differ, otherwise 0
	}
	old := make([]commandFeatures, len(before))
	for i := range before {
		old[i] = extractFeatures(&before[i])
	}
	var pairs []pair
	for to := range after {
		f := extractFeatures(&after[to])
		for from, o := range old {
			p := pair{from: from, to: to}
			if before[from].Rule != after[to].Rule {
				p.otherRule = 1
				if o.program != f.program {
					continue
				}
			}
			p.similarity = (diceCoefficient(o.words, f.words) + diceCoefficient(o.bigrams, f.bigrams)) / 2
			if o.program == f.program || p.similarity >= minSimilarity {
				pairs = append(pairs, p)
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int {
		return cmp.Or(cmp.Compare(b.similarity, a.similarity), a.otherRule-b.otherRule)
	})
	edits, used := make(map[int]int), make([]bool, len(before))
	for _, p := range pairs {
		if _, paired := edits[p.to]; !paired && !used[p.from] {
			edits[p.to], used[p.from] = p.from, true
		}
	}
	return edits
}

// commandFeatures are the properties by which commands are compared. The bigrams (pairs of adjacent
// characters) let a word count as similar even if it was itself edited.
type commandFeatures struct {
	program        string
	words, bigrams []string // sorted
}

func extractFeatures(j *Job) commandFeatures {
	var f commandFeatures
	f.program, _ = programAndTitle(j.Command)
	f.words = strings.FieldsFunc(j.Command+" "+j.Stdin, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for _, word := range f.words {
		word = " " + word + " "
		for i := range len(word) - 1 {
			f.bigrams = append(f.bigrams, word[i:i+2])
		}
	}
	slices.Sort(f.words)
	slices.Sort(f.bigrams)
	return f
}

// diceCoefficient returns the similarity of two sorted lists: 0 if they share nothing, and 1 if
// they are equal.
func diceCoefficient(a, b []string) float64 {
	total, shared := len(a)+len(b), 0
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] < b[0]:
			a = a[1:]
		case a[0] > b[0]:
			b = b[1:]
		default:
			a = a[1:]
			b = b[1:]
			shared += 2
		}
	}
	return float64(shared) / float64(max(total, 1))
}
