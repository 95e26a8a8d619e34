package rpc

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

// Each nameRule accepts the same names as the regular expression that its error messages show.
func TestNameRulesMatchTheirPatterns(t *testing.T) {
	const letters = "azAZ09_.:@-"
	others := []string{"", "/", "`", "{", "[", ";", "^", " ", "\n", "\x00", "\xff", "é"}
	random := rand.New(rand.NewPCG(1, 2))
	for _, f := range []nameRule{queueNameRule, memberNameRule, workerIDRule} {
		pattern := regexp.MustCompile(f.pattern)
		seen := make(map[bool]int)
		for range 100_000 {
			var b strings.Builder
			for range random.IntN(4) {
				b.WriteByte(letters[random.IntN(len(letters))])
			}
			b.WriteString(others[random.IntN(len(others))])
			if random.IntN(4) == 0 { // near the maximum length
				b.WriteString(strings.Repeat("a", f.maxLen-4+random.IntN(6)))
			}
			name := b.String()
			got, want := f.matches(name), pattern.MatchString(name)
			if got != want {
				t.Fatalf("%q: %v, want %v as by %s", name, got, want, f.pattern)
			}
			seen[want]++
		}
		if seen[true] < 1000 || seen[false] < 1000 {
			t.Errorf("%s: %d names match and %d do not, want many of both", f.pattern, seen[true], seen[false])
		}
	}
}

func BenchmarkQueueName(b *testing.B) {
	for b.Loop() {
		queueNameRule.matches("default")
	}
}
