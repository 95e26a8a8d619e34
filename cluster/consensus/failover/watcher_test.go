package failover

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

func TestRankByLog(t *testing.T) {
	voter := func(id string) raft.Server { return raft.Server{ID: raft.ServerID(id)} }
	three := []raft.Server{voter("a"), voter("b"), voter("c")}
	five := append(append([]raft.Server(nil), three...), voter("d"), voter("e"))
	type reports = map[raft.ServerID]peers.LogEnd
	tests := []struct {
		name   string
		self   raft.ServerID
		voters []raft.Server
		seen   reports
		want   int
		ok     bool
	}{
		{"alone", "a", three, reports{"a": {Term: 1, Index: 9}}, 0, false},
		{"two of three, longer index", "b", three, reports{"a": {Term: 1, Index: 8}, "b": {Term: 1, Index: 9}}, 0, true},
		{"two of three, shorter index", "a", three, reports{"a": {Term: 1, Index: 8}, "b": {Term: 1, Index: 9}}, 1, true},
		{"a later term beats a longer log", "a", three, reports{"a": {Term: 2, Index: 3}, "b": {Term: 1, Index: 9}}, 0, true},
		{"a tie goes by member order", "b", three, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 9}}, 1, true},
		{"two of five", "a", five, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 9}}, 0, false},
		{"three of five, the longest waits for the fourth", "a", five, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 7}, "d": {Term: 1, Index: 8}}, 1, true},
		{"three of five, the next", "d", five, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 7}, "d": {Term: 1, Index: 8}}, 2, true},
		{"four of five", "a", five, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 7}, "c": {Term: 1, Index: 9}, "d": {Term: 1, Index: 8}}, 0, true},
		{"a stranger's report does not count", "a", three, reports{"a": {Term: 1, Index: 9}, "x": {Term: 1, Index: 9}}, 0, false},
		{"not seen by self", "c", three, reports{"a": {Term: 1, Index: 9}, "b": {Term: 1, Index: 9}}, -1, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, ok := rankByLog(tt.self, tt.voters, tt.seen)
			if got != tt.want || ok != tt.ok {
				t.Errorf("place = %d, %v; want %d, %v", got, ok, tt.want, tt.ok)
			}
		})
	}
}
