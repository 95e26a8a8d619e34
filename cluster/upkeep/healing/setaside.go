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

// A master whose log is corrupt may have acknowledged entries that it no longer has, so it must
// never vote again. It can return as a new member, as with --rejoin. It does so only after a leader
// has confirmed its term without this master, which proves that the leader has every committed
// entry. Otherwise the data stays in place for "taskraft cluster recover". Diverged data is never
// set aside, because it may contain tasks that the other masters do not have
// (divergence/atrisk.go).

const (
	// quorumTimeout is how long a master with a corrupt log waits for the others to elect a leader.
	quorumTimeout = 10 * time.Second
	// AsideRetention is how long data that was set aside is kept for investigation.
	AsideRetention = 7 * 24 * time.Hour
)

// AsideConfig holds the parameters of SetAside. The settings are documented in cluster.Config.
type AsideConfig struct {
	Name, DataDir string
	Peers         []peers.Peer
	AutoRejoin    bool
	Port          transport.Config // for calls to the other masters
	Logger        *slog.Logger
}

// SetAside moves a master's corrupt data out of the way if the other masters have a quorum without
// it. damage is the error with which the start has failed. If the data cannot be moved, SetAside
// returns that error with advice for the operator.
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
	addresses = slices.Compact(addresses)
	switch {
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

// awaitQuorum waits until a leader that counts this master as a member has confirmed its term. This
// master's port is not listening, so it cannot be part of the confirming quorum.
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

// RemoveAsides deletes data that was set aside, once it is older than AsideRetention or the disk is
// low. It does nothing unless this master is a voter with an intact copy of all committed data.
func (h *Healer) RemoveAsides() {
	voter := slices.ContainsFunc(h.Peers.Servers(), func(s raft.Server) bool { return s.ID == h.Peers.Self && s.Suffrage == raft.Voter })
	if l, _ := h.Leader.Get(); !voter || l.Name == "" || !h.CaughtUp() || h.scrubber.hasUnrepairedDamage.Load() {
		return
	}
	for _, a := range h.Dir.ListSetAside() {
		if !h.Disk.Low() && time.Since(a.Since) < AsideRetention {
			continue
		}
		if err := os.RemoveAll(a.Path); err != nil {
			h.Log.Warn("failed to delete damaged data", slog.Any("err", err))
		} else {
			h.Log.Info("damaged data deleted", slog.String("dir", a.Path))
		}
	}
}

// probeLeader reports whether the master at addr is the confirmed leader of this cluster, and
// whether it counts this master as a member.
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
