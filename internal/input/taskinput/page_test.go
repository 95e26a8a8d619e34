package taskinput

import (
	"os"
	"strings"
	"testing"
)

// The test parses the example in the reference page for task options.
func TestDocumentedExampleParses(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/task-options.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## JSON format\n")
	_, block, _ := strings.Cut(section, "```json\n")
	text, _, found := strings.Cut(block, "```")
	spec, warnings, err := ParseTask([]byte(text))
	if !found || err != nil || len(warnings) > 0 || string(spec.GetPayload()) != `{"to": "ann@example.org"}` || spec.GetOnSuccess()[0].GetKind() != "command" {
		t.Errorf("got %v, warnings %q, error %v", spec, warnings, err)
	}
}
