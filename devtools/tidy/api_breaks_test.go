package tidy

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestIntendedBreaksHaveUpgradeSteps keeps scripts/api-breaks.txt from letting a break pass that
// users do not hear of.
func TestIntendedBreaksHaveUpgradeSteps(t *testing.T) {
	list, err := os.ReadFile(filepath.Join(repoRoot, "scripts/api-breaks.txt"))
	if err != nil {
		t.Fatal(err)
	}
	steps := upgradeSteps(t)
	hasStep := false
	for line := range strings.Lines(string(list)) {
		line = strings.TrimSpace(line)
		label, text, _ := strings.Cut(line, ": ")
		switch {
		case line == "" || line[0] == '#':
		case text == "" || !slices.Contains([]string{"step", "proto", "go", "python", "typescript", "names"}, label):
			t.Errorf("%q: want a step or the finding of an API check", line)
		case label == "step":
			hasStep = true
			if !strings.Contains(steps, text) {
				t.Errorf("%q: no section \"When upgrading\" of the changelog has this text", line)
			}
		case !hasStep:
			t.Errorf("%q: a break needs its upgrade step above it", line)
		}
	}
}

// upgradeSteps returns the text of the changelog's sections "When upgrading", as one line.
func upgradeSteps(t *testing.T) string {
	changelog, err := os.ReadFile(filepath.Join(repoRoot, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	for _, rest := range strings.Split(string(changelog), "\n### When upgrading\n")[1:] {
		section, _, _ := strings.Cut(rest, "\n#")
		words = append(words, strings.Fields(section)...)
	}
	return strings.Join(words, " ")
}
