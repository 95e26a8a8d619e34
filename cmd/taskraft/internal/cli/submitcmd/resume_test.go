package submitcmd

import (
	"strings"
	"testing"
)

// TestResumePositionSurvivesEarlyInputError: if a pipe that is read as it is submitted has a mistake before the end of what was
// submitted earlier, nothing is submitted, and the way to go on stays the same.
func TestResumePositionSurvivesEarlyInputError(t *testing.T) {
	from := resumePosition{done: 2, uncertain: 2, groupID: strings.Repeat("A", 26)}
	for read := range 4 {
		var s submitter
		s.resume(from)
		for range read {
			if err := s.addFromFile(t.Context(), fileTask{}); err != nil {
				t.Fatal(err)
			}
		}
		if s.progress.current != from || len(s.group) > 0 {
			t.Errorf("after %d tasks: at %v with %d to submit, want %v and none", read, &s.progress.current, len(s.group), &from)
		}
	}
}
