package tidy

import (
	"slices"
	"strings"
	"testing"
)

// definitionPackages are the packages outside internal/ that only define messages and constants.
var definitionPackages = []string{"rpc/taskraftv1", "rpc/reason", "fsm/feature", "fsm/fsmpb", "fsm/rights"}

func TestInternalDoesNotImportItsUsers(t *testing.T) {
	for _, p := range loadTree(t).pkgs {
		if !isWithin(p.path, "internal") {
			continue
		}
		for _, imported := range p.types.Imports() {
			path, isLocal := strings.CutPrefix(imported.Path(), modulePath+"/")
			if isLocal && !isWithin(path, "internal") && !slices.Contains(definitionPackages, path) {
				t.Errorf("%s imports %s: shared code must not depend on its users; move it out of internal/", p.path, path)
			}
		}
	}
}

// TestTestKitLinksNoFrontend checks the transitive imports of tasktest, which users link into their
// tests.
func TestTestKitLinksNoFrontend(t *testing.T) {
	imports := make(map[string][]string)
	for _, p := range loadTree(t).pkgs {
		for _, imported := range p.types.Imports() {
			if path, isLocal := strings.CutPrefix(imported.Path(), modulePath+"/"); isLocal {
				imports[p.path] = append(imports[p.path], path)
			}
		}
	}
	linked := []string{"tasktest"}
	for i := 0; i < len(linked); i++ {
		for _, next := range imports[linked[i]] {
			if isWithin(next, "server/web") || isWithin(next, "server/faktory") || isWithin(next, "cmd") {
				t.Errorf("tasktest links %s through %s: a user's test needs only the gRPC server", next, linked[i])
			} else if !slices.Contains(linked, next) {
				linked = append(linked, next)
			}
		}
	}
}
