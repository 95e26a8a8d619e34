package submitcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// A submit from an endless pipe must not accumulate ids that it will never wait for.
func TestIDsAreKeptOnlyForWaiting(t *testing.T) {
	for _, tt := range []struct {
		name    string
		flags   *Flags
		kept    []uint64
		printed string
	}{
		{"no flag", &Flags{}, nil, "7\n8\n"},
		{"--wait", &Flags{wait: true}, []uint64{7, 8}, ""},
		{"--follow", &Flags{Follow: true}, []uint64{7, 8}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var out strings.Builder
			a := &app.App{Out: &out, Config: app.Config{Output: string(show.Name)}}
			s := newSubmitter(a, nil, tt.flags)
			if err := s.recordReceipts([]client.Receipt{{ID: 7}, {ID: 8}}); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(s.ids, tt.kept) {
				t.Errorf("kept %v, want %v", s.ids, tt.kept)
			}
			if out.String() != tt.printed {
				t.Errorf("printed %q, want %q", out.String(), tt.printed)
			}
			if s.accepted != 2 {
				t.Errorf("counted %d tasks, want 2", s.accepted)
			}
		})
	}
}
