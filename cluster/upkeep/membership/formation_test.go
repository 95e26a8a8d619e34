package membership

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestDecideFormation(t *testing.T) {
	list := []peers.Peer{{Name: "n1", Raft: "a:1"}, {Name: "n2", Raft: "b:1"}, {Name: "n3", Raft: "c:1"}}
	formed := []datadir.Peer{{Name: "n1", Incarnation: "i1", Raft: "a:1"}, {Name: "n2", Incarnation: "i2", Raft: "b:1"}, {Name: "n3", Incarnation: "i3", Raft: "c:1"}}
	who := func(name, incarnation, cluster string) *peers.Identity {
		a := &peers.Identity{Name: name, Incarnation: incarnation, ClusterID: cluster, List: list}
		if cluster != "" {
			a.Formed = formed
		}
		return a
	}
	other := who("n2", "i2", "")
	other.List = []peers.Peer{list[0], list[1], {Name: "n3", Raft: "d:1"}}
	tests := []struct {
		name    string
		own     *peers.Identity
		answers []*peers.Identity
		adopt   string // the expected cluster id, or "new" for a generated one
		refused string
	}{
		{"nobody answers", who("n1", "i1", ""), []*peers.Identity{nil, nil, nil}, "", ""},
		{"one is missing", who("n1", "i1", ""), []*peers.Identity{nil, who("n2", "i2", ""), nil}, "", ""},
		{"the first fixes", who("n1", "i1", ""), []*peers.Identity{nil, who("n2", "i2", ""), who("n3", "i3", "")}, "new", ""},
		{"the others wait for it", who("n2", "i2", ""), []*peers.Identity{who("n1", "i1", ""), nil, who("n3", "i3", "")}, "", ""},
		{"the first has fixed", who("n2", "i2", ""), []*peers.Identity{who("n1", "i1", "c"), nil, who("n3", "i3", "")}, "c", ""},
		{"learnt from any member", who("n2", "i2", ""), []*peers.Identity{nil, nil, who("n3", "i3", "c")}, "c", ""},
		{"the first restarts after fixing nothing", who("n1", "i1", ""), []*peers.Identity{nil, who("n2", "i2", "c"), nil}, "c", ""},
		{"wiped", who("n2", "new", ""), []*peers.Identity{who("n1", "i1", "c"), nil, nil}, "", "n1 belongs to cluster c, which does not know n2/new, a master without data: remove and re-add this member, or start it with --rejoin"},
		{"two clusters", who("n2", "i2", ""), []*peers.Identity{who("n1", "i1", "c"), nil, who("n3", "i3", "d")}, "", "cluster ids differ: n1 says c, n3 says d"},
		{"other list", who("n1", "i1", ""), []*peers.Identity{nil, other, nil}, "", "lists of peers differ: this master has n1=a:1,n2=b:1,n3=c:1, n2 has n1=a:1,n2=b:1,n3=d:1"},
		{"other master at the address", who("n1", "i1", ""), []*peers.Identity{nil, who("n3", "i3", ""), nil}, "", `the master at b:1 is "n3", the list of peers says "n2"`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v, err := decideFormation(*tt.own, tt.answers)
			if got := errText(err); got != tt.refused {
				t.Fatalf("refused with %q, want %q", got, tt.refused)
			}
			if (v.clusterID != "") != (tt.adopt != "") || (tt.adopt != "new" && v.clusterID != tt.adopt) {
				t.Fatalf("adopts %q, want %q", v.clusterID, tt.adopt)
			}
			if v.clusterID == "" {
				return
			}
			if diff := cmp.Diff(formed, v.peers); diff != "" {
				t.Errorf("list (-want +got):\n%s", diff)
			}
			if v.isFounder != (tt.adopt == "new") {
				t.Errorf("fixed = %v", v.isFounder)
			}
		})
	}
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
