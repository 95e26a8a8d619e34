package mastercmd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// hostResolver resolves host names. Tests substitute a fake.
type hostResolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// checkMaster validates the combination of a master's settings. With a cluster key, it first
// derives the default listen addresses from --peers.
func checkMaster(a *app.App, m *masterConfig, dns hostResolver) []settings.Problem {
	m.hasClusterKey = a.Config.KeyFile != ""
	if m.hasClusterKey {
		m.deriveListenAddrs()
	}
	var out []settings.Problem
	add := func(r *settings.Row, problem, got, want, do string) {
		out = append(out, settings.Problem{Where: r.Where(), Problem: problem, Got: got, Want: want, Do: do})
	}
	m.checkListen(add)
	m.checkCertificate(add)
	m.checkSameUser(add)
	m.checkFWP(add)
	m.checkJoin(add)
	m.checkPeers(add)
	m.checkAdvertised(add)
	out = append(out, m.checkResolvable(dns)...)
	if n := len(m.peers); (n == 2 && m.allowTwoNodes) || (n > 2 && n%2 == 0) {
		a.Warn("%s: %d masters tolerate no more failures than %d: use an odd number", m.peersRow.Where(), n, n-1)
	}
	return out
}

// checkNoToken reports a token in a master's environment, because a master would ignore it.
func checkNoToken(a *app.App) []settings.Problem {
	for _, name := range []string{app.TokenVariable, "TASKRAFT_TOKEN_FILE"} {
		if a.Getenv(name) != "" {
			return []settings.Problem{{Where: name, Problem: "a master needs the cluster key and cannot use a token", Do: "unset it, and use --cluster-key-file FILE"}}
		}
	}
	return nil
}

// addProblemFunc records a problem with the setting r.
type addProblemFunc func(r *settings.Row, problem, got, want, do string)

func (m *masterConfig) checkListen(add addProblemFunc) {
	for _, l := range []struct {
		row  *settings.Row
		addr string
	}{{m.grpcRow, m.grpcAddr}, {m.raftRow, m.raftAddr}, {m.httpRow, m.httpAddr}, {m.fwpRow, m.fwpAddr}} {
		if l.addr == "" || m.insecure || m.hasClusterKey || settings.IsLoopback(l.addr) {
			continue
		}
		host, port, _ := net.SplitHostPort(l.addr)
		if host == "" {
			host = "0.0.0.0"
		}
		add(l.row, "refusing plaintext on "+host, phrase.Quoted(l.addr), "a loopback address", "use --cluster-key-file FILE, listen on 127.0.0.1:"+port+", or add --insecure")
	}
	if m.grpcAddr != "" && m.grpcAddr == m.raftAddr && !hasPortZero(m.grpcAddr) {
		add(m.raftRow, "the same address as --grpc-addr", phrase.Quoted(m.raftAddr), "a separate address", "choose another port")
	}
	if m.httpAddr != "" && (m.httpAddr == m.grpcAddr || m.httpAddr == m.raftAddr) && !hasPortZero(m.httpAddr) {
		add(m.httpRow, "the same address as --grpc-addr or --raft-addr", phrase.Quoted(m.httpAddr), "a separate address", "choose another port")
	}
}

func hasPortZero(addr string) bool {
	_, port, _ := net.SplitHostPort(addr)
	return port == "0"
}

func (m *masterConfig) checkPeers(add addProblemFunc) {
	peers := m.peerList()
	names, addrs := make(map[string]string), make(map[string]string)
	for _, p := range peers {
		if _, duplicate := names[p.Name]; duplicate {
			add(m.peersRow, "name "+p.Name+" is listed twice", phrase.Quoted(p.Name+"="+p.Raft), "each name once", "give each master a unique name")
		}
		if other, duplicate := addrs[p.Raft]; duplicate && other != p.Name {
			add(m.peersRow, "address "+p.Raft+" is listed twice", other+" and "+p.Name, "each address once", "give each master a unique address")
		}
		names[p.Name], addrs[p.Raft] = p.Raft, p.Name
	}
	if len(peers) == 2 && !m.allowTwoNodes {
		add(m.peersRow, "a cluster of two masters cannot survive a failure", "2 masters", "1, 3 or 5", "list one or three masters, or add --allow-two-nodes")
	}
	ownAddr := m.ownPeerAddr()
	switch {
	case len(peers) == 0 || m.name == "":
	case ownAddr == "":
		add(m.peersRow, "this master, "+m.name+", is not on the list", fmt.Sprintf("%q", app.SortedKeys(names)), m.name+"=HOST:PORT", "add it, or correct --name")
	case m.advertiseRaft != "" && m.advertiseRaft != ownAddr:
		add(m.peersRow, m.name+" is listed with a different address than it advertises", ownAddr+" and "+m.advertiseRaft, "the same", "make them equal, or remove --advertise-raft")
	case m.advertiseRaft == "" && addressesConflict(ownAddr, m.raftAddr):
		add(m.peersRow, m.name+" is listed with a different address than it listens on", ownAddr+" and "+m.raftAddr, "the same", "make them equal, or confirm with --advertise-raft "+ownAddr)
	}
}

// addressesConflict reports whether a master's address in --peers certainly differs from its listen
// address. A host name may resolve to any address, and a wildcard listener accepts any host, so
// neither conflicts with another host.
func addressesConflict(peer, listen string) bool {
	h1, p1, err1 := net.SplitHostPort(peer)
	h2, p2, err2 := net.SplitHostPort(listen)
	if err1 != nil || err2 != nil || p2 == "0" {
		return false
	}
	ip1, ip2 := net.ParseIP(h1), net.ParseIP(h2)
	if h1 == h2 {
		return p1 != p2
	}
	return ip1 != nil && ip2 != nil && !ip2.IsUnspecified() && (p1 != p2 || !ip1.Equal(ip2))
}

func (m *masterConfig) checkAdvertised(add addProblemFunc) {
	remote := ""
	for _, p := range m.peerList() {
		if p.Name != m.name && !settings.IsLoopback(p.Raft) {
			remote = p.Name
		}
	}
	for _, addr := range m.join {
		if !settings.IsLoopback(addr) {
			remote = addr
		}
	}
	for _, x := range []struct {
		row, listens         *settings.Row
		advertised, listened string
	}{{m.advertiseGRPCRow, m.grpcRow, m.advertiseGRPC, m.grpcAddr}, {m.advertiseHTTPRow, m.httpRow, m.advertiseHTTP, m.httpAddr}} {
		if x.listened != "" && settings.IsUnspecified(m.advertisedAddr(x.advertised, x.listened)) {
			add(x.row, "missing, and --"+x.listens.Flag+" is a wildcard address", phrase.Quoted(x.listened), "an address that clients can reach", "add --"+x.row.Flag+" HOST:PORT")
		}
	}
	grpc := m.advertisedAddr(m.advertiseGRPC, m.grpcAddr)
	raft := cmp.Or(m.advertiseRaft, m.ownPeerAddr())
	http := m.advertisedAddr(m.advertiseHTTP, m.httpAddr)
	if raft == "" && len(m.join) > 0 {
		raft = m.raftAddr
	}
	for _, ad := range []struct {
		row  *settings.Row
		addr string
	}{{m.advertiseGRPCRow, grpc}, {m.advertiseRaftRow, raft}, {m.advertiseHTTPRow, http}} {
		host, _, err := net.SplitHostPort(ad.addr)
		if err != nil {
			continue
		}
		if remote != "" && settings.IsLoopback(ad.addr) {
			add(ad.row, "peers cannot reach "+host, phrase.Quoted(ad.addr), "an address that "+remote+" can reach", "add --"+ad.row.Flag+" HOST:PORT")
		}
	}
}

// checkResolvable reports advertised host names that DNS cannot resolve. It skips the master's own
// host in --peers, which may resolve only once the master is running, as a pod's name does. The
// other masters retry that lookup.
func (m *masterConfig) checkResolvable(dns hostResolver) (problems []settings.Problem) {
	peer, _, _ := net.SplitHostPort(m.ownPeerAddr())
	for _, row := range []*settings.Row{m.advertiseGRPCRow, m.advertiseRaftRow, m.advertiseHTTPRow} {
		addr := row.Value.String()
		if host, _, err := net.SplitHostPort(addr); err == nil && host != peer && !canResolve(dns, host) {
			problems = append(problems, settings.Problem{
				Where: row.Where(), Problem: "cannot resolve " + host, Got: phrase.Quoted(addr), Want: "a known host",
				Do: "check the host name and your DNS configuration", Transient: true,
			})
		}
	}
	return problems
}

func canResolve(dns hostResolver, host string) bool {
	if net.ParseIP(host) != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	addrs, err := dns.LookupHost(ctx, host)
	return err == nil && len(addrs) > 0
}
