package wildcard

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestMatchAgreesWithRegexp compares all short patterns and texts with regular expressions.
func TestMatchAgreesWithRegexp(t *testing.T) {
	all := []string{""}
	for i := 0; len(all[i]) < 5; i++ {
		all = append(all, all[i]+"a", all[i]+"?", all[i]+"*")
	}
	for _, pattern := range all {
		want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
		for _, text := range all {
			if got := Match(pattern, text); got != want.MatchString(text) {
				t.Fatalf("Match(%q, %q) = %t", pattern, text, got)
			}
		}
	}
}

func TestCompareOrdersMostSpecificFirst(t *testing.T) {
	want := []string{"repo:*:main", "repo:shop*", "repo:*:tag", "repo:*main", "repo:*"}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortFunc(got, Compare)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
