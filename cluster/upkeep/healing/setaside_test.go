package healing

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
)

func TestDataIsSetAsideOnlyWithConfirmedLeader(t *testing.T) {
	leads := peers.Pong{Term: 2, Serves: 2}
	for name, tt := range map[string]struct {
		manual  bool
		pong    peers.Pong
		confirm error
		advice  string // "" if the data is set aside
	}{
		"leader":      {pong: leads},
		"turned off":  {pong: leads, manual: true, advice: "--rejoin"},
		"follower":    {pong: peers.Pong{Term: 2}, advice: "no quorum"},
		"unconfirmed": {pong: leads, confirm: errors.New("no majority"), advice: "no quorum"},
		"diverged":    {pong: peers.Pong{Term: 2, Serves: 2, Undecided: true}, advice: "no quorum"},
		"removed":     {pong: peers.Pong{Term: 2, Serves: 2, Stranger: true}, advice: "has been removed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				masters := upkeeptest.NewMasters(t, 2)
				m, peer := masters[0], masters[1].Peers
				m.Stop()
				peer.Answer(tt.pong)
				transport.Handle(peer.Port, transport.Members, peers.MethodReadIndex, func(context.Context, transport.Caller, struct{}) (uint64, error) {
					return 1, tt.confirm
				})
				must(t, peer.Port.Listen())
				err := SetAside(t.Context(), &AsideConfig{
					Name: "n1", DataDir: m.Dir.Path(), Peers: m.Peers.List(), AutoRejoin: !tt.manual, Port: m.Network.PortConfig("n1:1"), Logger: m.Log,
				}, datadir.ErrDamaged)
				wantMoved := tt.advice == ""
				if wantMoved {
					must(t, err)
				} else if !errors.Is(err, datadir.ErrDamaged) || !strings.Contains(err.Error(), tt.advice) {
					t.Errorf("got %v, want the damage and %q", err, tt.advice)
				}
				_, err = os.Stat(m.Dir.LogPath())
				if moved := errors.Is(err, os.ErrNotExist); moved != wantMoved {
					t.Errorf("the log has moved: %t", moved)
				}
			})
		})
	}
}

func TestAsidesAreRemovedOnlyByAHealthyVoter(t *testing.T) {
	for name, tt := range map[string]struct {
		age    time.Duration
		change func(healerFixture)
		kept   int
	}{
		"old":       {AsideRetention, func(healerFixture) {}, 0},
		"recent":    {time.Hour, func(healerFixture) {}, 1},
		"disk full": {time.Hour, func(f healerFixture) { f.master.FillDisk() }, 0},
		"behind":    {AsideRetention, func(f healerFixture) { f.master.Behind.Store(true) }, 1},
		"no leader": {AsideRetention, func(f healerFixture) { f.Leader.Set(leader.Leader{}) }, 1},
		"no voter":  {AsideRetention, func(f healerFixture) { f.Peers.Start(nil) }, 1},
		"damaged":   {AsideRetention, func(f healerFixture) { f.scrubber.hasUnrepairedDamage.Store(true) }, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := startHealers(t, 1)[0]
			f.Peers.Start(f.Replica.Raft())
			f.Leader.Set(leader.Leader{Name: "n2"})
			path, err := f.Dir.SetAside([]string{"n2:1"})
			must(t, err)
			must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-tt.age-time.Second)))
			tt.change(f)
			f.RemoveAsides()
			if got := len(f.Dir.ListSetAside()); got != tt.kept {
				t.Errorf("%s: %d directories are kept, want %d", name, got, tt.kept)
			}
		})
	}
}
