package cron

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/adhocore/gronx"
)

// randomField returns a list of one or two items, in any form that the field accepts.
func randomField(random *rand.Rand, f fieldSpec, specialItems ...string) string {
	items := make([]string, 1+random.IntN(2))
	for i := range items {
		low := f.min + random.IntN(f.max-f.min+1)
		high, step := low+random.IntN(f.max-low+1), 1+random.IntN(f.max)
		forms := append([]string{
			"*", fmt.Sprint(low), fmt.Sprintf("%02d", low), fmt.Sprintf("%d-%d", low, high),
			fmt.Sprintf("*/%d", step), fmt.Sprintf("%d/%d", low, step), fmt.Sprintf("%d-%d/%d", low, high, step),
		}, specialItems...)
		items[i] = forms[random.IntN(len(forms))]
	}
	return strings.Join(items, ",")
}

// A stored rule must keep the fire times that gronx finds for its whole expression.
func TestMatcherAgreesWithGronx(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	specialItems := [5][]string{2: {"L", "15W", "?"}, 3: {"FEB"}, 4: {"5L", "2#3", "MON-FRI", "?"}}
	for range 2000 {
		parts := []string{"*", "*", "*", "*", "*"}
		for i, f := range fields {
			if i < 2 || random.IntN(2) == 0 {
				parts[i] = randomField(random, f, specialItems[i]...)
			}
		}
		rule := mustParse(t, strings.Join(parts, " "), "")
		from := time.Unix(1.7e9+random.Int64N(2e8), 0).UTC()
		for _, inclusive := range []bool{false, true, false} { // the second and third search start at a match
			want, err := gronx.NextTickAfter(rule.expr, from, inclusive)
			got, found := rule.matcher.next(from, inclusive)
			if found != (err == nil) || (found && !got.Equal(want)) {
				t.Errorf("%s from %v, inclusive %t: got %v, %t, want %v, %v", rule, from, inclusive, got, found, want, err)
			}
			from = want.Truncate(time.Minute)
		}
	}
}
