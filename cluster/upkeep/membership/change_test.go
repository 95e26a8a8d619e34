package membership

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/fault"
)

// TestFindSeatForJoiner lists which joiners are accepted, and which members they replace.
func TestFindSeatForJoiner(t *testing.T) {
	voter := func(id, addr string) raft.Server {
		return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(addr)}
	}
	waiting := raft.Server{ID: "n3/c", Address: "c:1", Suffrage: raft.Nonvoter}
	tests := []struct {
		name        string
		servers     []raft.Server
		j           Joiner
		present     bool
		predecessor string
		want        error
	}{
		{"new", []raft.Server{voter("n1/a", "a:1")}, Joiner{Name: "n2", Incarnation: "b", Raft: "b:1"}, false, "", nil},
		{"again", []raft.Server{voter("n1/a", "a:1"), voter("n2/b", "b:1")}, Joiner{Name: "n2", Incarnation: "b", Raft: "b:1"}, true, "", nil},
		{"again, still without a vote", []raft.Server{voter("n1/a", "a:1"), waiting}, Joiner{Name: "n3", Incarnation: "c", Raft: "c:1"}, true, "", nil},
		{"moved", []raft.Server{voter("n1/a", "a:1"), voter("n2/b", "b:1")}, Joiner{Name: "n2", Incarnation: "b", Raft: "x:1"}, false, "", fault.ErrMemberExists},
		{"name taken", []raft.Server{voter("n2/b", "b:1")}, Joiner{Name: "n2", Incarnation: "new", Raft: "x:1"}, false, "", fault.ErrMemberExists},
		{"address taken", []raft.Server{voter("n2/b", "b:1")}, Joiner{Name: "n3", Incarnation: "c", Raft: "b:1"}, false, "", fault.ErrMemberExists},
		{"replaced", []raft.Server{voter("n2/b", "b:1")}, Joiner{Name: "n2", Incarnation: "new", Raft: "b:1", Replace: true}, false, "n2/b", nil},
		{"another waits", []raft.Server{voter("n1/a", "a:1"), waiting}, Joiner{Name: "n2", Incarnation: "b", Raft: "b:1"}, false, "", fault.ErrChangeInProgress},
		{"replaced while it waits itself", []raft.Server{voter("n1/a", "a:1"), waiting}, Joiner{Name: "n3", Incarnation: "new", Raft: "c:1", Replace: true}, false, "n3/c", nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			present, predecessor, err := matchJoinerToMembers(tt.servers, raft.ServerID(tt.j.Name+"/"+tt.j.Incarnation), tt.j)
			if !errors.Is(err, tt.want) {
				t.Fatalf("got %v, want %v", err, tt.want)
			}
			if err == nil && (present != tt.present || string(predecessor.ID) != tt.predecessor) {
				t.Errorf("present %v, rival %q; want %v, %q", present, predecessor.ID, tt.present, tt.predecessor)
			}
		})
	}
}
