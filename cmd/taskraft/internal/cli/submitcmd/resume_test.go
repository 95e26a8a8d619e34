package submitcmd

import (
	"strings"
	"testing"
)

// A long pipe is checked as it is submitted. If it has a mistake among the tasks that an earlier
// submit has sent, nothing is submitted and the resume position stays the same.
func TestResumePositionSurvivesEarlyInputError(t *testing.T) {
	from := resumePosition{done: 2, unconfirmedCount: 2, groupID: strings.Repeat("A", 26)}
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
