package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
)

func TestPagesAreCurrent(t *testing.T) {
	t.Chdir("../../../..")
	pages, err := generate()
	if err != nil || len(pages) != 6 {
		t.Fatalf("generated %d pages, want 6: %v", len(pages), err)
	}
	for name, want := range pages {
		got, err := os.ReadFile(filepath.Join(pagesDir, name))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(got), string(want)); diff != "" {
			t.Errorf("%s is out of date: run make generate (-committed +generated):\n%s", name, diff)
		}
	}
	for _, variable := range app.NonSettingVariables {
		if !strings.Contains(string(pages[filepath.Base("docs/reference/configuration.md")]), code(variable)) {
			t.Errorf("pages/configuration.tmpl does not describe %s", variable)
		}
	}
}

func TestProse(t *testing.T) {
	for text, want := range map[string]string{
		"use --max-attempts\n  or max_attempts": "use `--max-attempts` or `max_attempts`",
		"'*' or a|b, <x> [y]":                   `'\*' or a\|b, &lt;x> \[y\]`,
		"run `task get --stale` with -- CMD":    "run `task get --stale` with -- CMD",
	} {
		if got := prose(text); got != want {
			t.Errorf("prose(%q) = %q, want %q", text, got, want)
		}
	}
}
