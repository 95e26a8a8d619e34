package divergence

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore"
)

// Three masters compare their last committed entries, and two of them are enough to decide.
func TestMajorityDecidesLogConflict(t *testing.T) {
	entry := func(index, term uint64, appended int64) logstore.Mark {
		return logstore.Mark{Index: index, Term: term, Appended: appended}
	}
	last := entry(10, 3, 7)
	same := &logResponse{Last: entry(12, 3, 9), Asked: last}
	other := &logResponse{Last: entry(12, 3, 9), Asked: entry(10, 3, 8)} // the term was used twice
	tests := []struct {
		name              string
		answers           [2]*logResponse
		outvoted, settled bool
	}{
		{"all agree", [2]*logResponse{same, same}, false, true},
		{"nobody answers", [2]*logResponse{}, false, true},
		{"a majority has other entries", [2]*logResponse{other, other}, true, false},
		{"a majority has these entries", [2]*logResponse{same, other}, false, true},
		{"two differ and the third is silent", [2]*logResponse{other, nil}, false, false},
		{"one has other entries and one has gone on", [2]*logResponse{other, {Last: entry(99, 4, 1)}}, true, false},
		{"one has gone on", [2]*logResponse{{Last: entry(99, 4, 1)}, nil}, false, true},
		{"one has no entries yet", [2]*logResponse{other, {}}, false, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h := logComparison{numVoters: 3}
			for _, a := range tt.answers {
				if err := (*Checker)(nil).tallyResponse(&h, last, raft.Server{}, a); err != nil {
					t.Fatal(err)
				}
			}
			if h.isOutvoted() != tt.outvoted || h.canContinue() != tt.settled {
				t.Errorf("outvoted %t, settled %t: %+v", h.isOutvoted(), h.canContinue(), h)
			}
		})
	}
}

// A snapshot is postponed while no voter responds to the comparison, but not because of voters
// whose version does not support it.
func TestNoResponsesExcludesOldVersions(t *testing.T) {
	for name, tt := range map[string]struct {
		h    logComparison
		want bool
	}{
		"nobody answers":        {logComparison{numVoters: 3, numUnresponsive: 2}, true},
		"one answers":           {logComparison{numVoters: 3, numUnresponsive: 1}, false},
		"one is of old version": {logComparison{numVoters: 3, numUnresponsive: 2, numUnsupported: 1}, false},
		"there is nobody else":  {logComparison{numVoters: 1}, false},
		"nothing is committed":  {logComparison{}, false},
	} {
		if got := tt.h.noResponses(); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
