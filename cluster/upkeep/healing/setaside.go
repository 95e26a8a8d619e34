package healing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// A master whose log is damaged may have acknowledged entries that it no longer has, so it must never vote again.
// It can come back as a new member, as with --rejoin. It does so only if a leader confirms its term without this
// master: that leader has every committed entry. Otherwise the data stays where it is, for cluster recover. Data that
// has diverged is never set aside, because it may have tasks that the others lack (divergence/atrisk.go).

const (
	// quorumTimeout is how long a damaged master waits for the others to elect a leader.
	quorumTimeout = 10 * time.Second
	// AsideRetention is how long data that was set aside is kept for whoever looks for the cause.
	AsideRetention = 7 * 24 * time.Hour
)

// AsideConfig is what SetAside needs. cluster.Config explains the settings.
type AsideConfig struct {
	Name, DataDir string
	Peers         []peers.Peer
	AutoRejoin    bool
	Port          transport.Config // for calls to the other masters
	Logger        *slog.Logger
}

// SetAside moves a damaged master's data out of the way, if the others can do without it. Otherwise it returns
// damage, which is why the start has failed, with advice.
func SetAside(ctx context.Context, cfg *AsideConfig, damage error) error {
	manual := fmt.Errorf("%w: put the data back if it was moved, or start this master with an empty directory and --rejoin", damage)
	if !cfg.AutoRejoin {
		return manual
	}
	dir, err := datadir.Open(cfg.DataDir, datadir.Options{Name: cfg.Name, AllowMissingLog: true})
	if err != nil {
		return manual
	}
	defer dir.Close()
	addresses := slices.Collect(maps.Values(dir.Members().Addresses))
	for _, p := range cfg.Peers {
		if p.Name != cfg.Name {
			addresses = append(addresses, p.Raft)
		}
	}
	slices.Sort(addresses)
	switch addresses = slices.Compact(addresses); {
	case !dir.Identity().Formed():
		return manual
	case len(addresses) == 0:
		return fmt.Errorf("%w: this master knows no other, so put the data back if it was moved, or see taskraft snapshot restore --help", damage)
	}
	if err := awaitQuorum(ctx, cfg, dir.Identity(), addresses); err != nil {
		return fmt.Errorf("%w; it was left in place, because %w", damage, err)
	}
	path, err := dir.SetAside(addresses)
	if err != nil {
		return errors.Join(damage, err)
	}
	cfg.Logger.Warn("damaged data set aside, rejoining as a new member: check the disk",
		slog.String("node", cfg.Name), slog.String("dir", path), slog.Any("err", damage))
	return nil
}

// awaitQuorum returns nil once a leader that counts this master as a member has confirmed its term. The port
// does not listen, so the quorum is without this master.
func awaitQuorum(ctx context.Context, cfg *AsideConfig, own datadir.State, addresses []string) error {
	port, err := transport.New(cfg.Port)
	if err != nil {
		return err
	}
	defer port.Close()
	if err := port.Adopt(own.ClusterID, own.ServerID()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	p := &peers.Roster{Port: port}
	for {
		for _, addr := range addresses {
			switch isLeader, isMember := probeLeader(ctx, p, addr); {
			case isLeader && isMember:
				return nil
			case isLeader:
				return errors.New("this master has been removed from the cluster: to bring it back, empty its data directory and start it with --join")
			}
		}
		if !await.Sleep(ctx, peers.RetryInterval) {
			return errors.New("the other masters have no quorum: start them and then this one, or see taskraft cluster recover --help if a majority is permanently lost")
		}
	}
}

// RemoveAsides deletes data that was set aside, when it is old or its space is needed. This master must be a
// voter with an intact copy of everything that is committed.
func (h *Healer) RemoveAsides() {
	voter := slices.ContainsFunc(h.Peers.Servers(), func(s raft.Server) bool { return s.ID == h.Peers.Self && s.Suffrage == raft.Voter })
	if l, _ := h.Leader.Get(); !voter || l.Name == "" || !h.CaughtUp() || h.scrubber.alarm.Load() {
		return
	}
	for _, a := range h.Dir.ListSetAside() {
		if !h.Disk.Low() && time.Since(a.Since) < AsideRetention {
			continue
		}
		if err := os.RemoveAll(a.Path); err != nil {
			h.Log.Warn("damaged data not deleted", slog.Any("err", err))
		} else {
			h.Log.Info("damaged data deleted", slog.String("dir", a.Path))
		}
	}
}

// probeLeader reports whether the master at an address leads this cluster now, and whether it counts this master
// as a member.
func probeLeader(ctx context.Context, p *peers.Roster, addr string) (isLeader, isMember bool) {
	ctx, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
	defer cancel()
	a, err := p.Identify(ctx, addr)
	if err != nil {
		return false, false
	}
	s := raft.Server{ID: raft.ServerID(a.Name + "/" + a.Incarnation), Address: raft.ServerAddress(addr)}
	var pong peers.Pong
	if err := p.Call(ctx, s, peers.MethodPing, struct{}{}, &pong); err != nil || pong.Serves == 0 || pong.Undecided {
		return false, false
	}
	_, err = p.ReadIndex(ctx, s)
	return err == nil, !pong.Stranger
}
