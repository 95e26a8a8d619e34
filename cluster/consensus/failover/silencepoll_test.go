package failover

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

func TestRankInSilence(t *testing.T) {
	voters := []raft.Server{{ID: "leader"}, {ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "d"}}
	silent := func(index uint64, absent ...raft.ServerID) silenceView {
		return silenceView{Silent: true, InTerm: true, Log: peers.LogEnd{Term: 1, Index: index}, Absent: absent}
	}
	unaware := silenceView{InTerm: true, Log: peers.LogEnd{Term: 1, Index: 8}}
	for name, tt := range map[string]struct {
		poll     silencePoll
		turns    int
		yielding bool
	}{
		"all answer":                   {silencePoll{"a": silent(7), "b": silent(7), "c": silent(7), "d": silent(7)}, 0, false},
		"a longer log has not noticed": {silencePoll{"a": silent(7), "b": silent(7), "c": silent(7), "d": unaware}, 1, true},
		"one is absent for all":        {silencePoll{"a": silent(7, "d"), "b": silent(7, "d"), "c": silent(7, "d")}, 0, false},
		"and another has a longer log": {silencePoll{"a": silent(7, "d"), "b": silent(8, "d"), "c": silent(7, "d")}, 1, false},
		"one is absent for some":       {silencePoll{"a": silent(7, "d"), "b": silent(7, "d"), "c": silent(7)}, 1, false},
	} {
		if turns, yielding := tt.poll.rank("a", voters); turns != tt.turns || yielding != tt.yielding {
			t.Errorf("%s: %d turns, yielding %t; want %d, %t", name, turns, yielding, tt.turns, tt.yielding)
		}
	}
}
