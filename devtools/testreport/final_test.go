package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/verify/checker"
)

// TestProductMessagesAreFinal fails if a message that makes a failure final is reworded.
func TestProductMessagesAreFinal(t *testing.T) {
	c := tasktest.Start(t).Client()
	_, getErr := c.Get(t.Context(), 7)
	_, waitErr := c.Wait(t.Context(), 7)
	var verdict strings.Builder
	(&checker.Report{Findings: []checker.Finding{{ID: "S1"}}}).Print(&verdict)
	for _, output := range []any{getErr, waitErr, &verdict} {
		if findFinalEvidence(fmt.Sprint(output)) == "" {
			t.Errorf("this is not final: %v", output)
		}
	}
}
