package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/ingress"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
)

type options struct {
	binary, data, sdk string
	proxy             string // one of ingress.Kinds, or empty
	faults            []fault
	rounds            int
	tokens            bool
	load              time.Duration
	masterFlags       []string
	namespaces        bool // this process runs in a network namespace of its own
}

func main() {
	var o options
	flag.StringVar(&o.binary, "taskraft", "bin/taskraft", "the taskraft binary")
	flag.StringVar(&o.data, "data", ".data/failover", "directory for the masters' data, on a disk")
	flag.StringVar(&o.sdk, "sdk", "sdk", "directory of the SDKs; the TypeScript SDK must be built")
	flag.IntVar(&o.rounds, "rounds", 10, "rounds of each fault")
	flag.BoolVar(&o.tokens, "tokens", false, "use TLS, and a token for the callers")
	flag.StringVar(&o.proxy, "proxy", "", "put the SDKs behind nginx, haproxy or traefik")
	flag.DurationVar(&o.load, "load", 0, "inject no faults: run a batched load for this long, and count elections")
	chosen := flag.String("faults", "kill,freeze,cut,freeze-follower", "any of kill, freeze, cut, freeze-follower and restart")
	extra := flag.String("master-flags", "", "further flags for every master")
	flag.Parse()
	o.masterFlags = strings.Fields(*extra)
	if o.proxy != "" {
		if !slices.Contains(ingress.Kinds, o.proxy) {
			exit(2, fmt.Errorf("-proxy %s: want one of %v", o.proxy, ingress.Kinds))
		}
		o.masterFlags = append(o.masterFlags, "--http-host", ingress.Host)
	}
	for name := range strings.SplitSeq(*chosen, ",") {
		i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
		if i < 0 || o.rounds < 1 {
			exit(2, fmt.Errorf("-faults %s -rounds %d: want known faults, and at least one round", *chosen, o.rounds))
		}
		o.faults = append(o.faults, faults[i])
	}
	if o.load == 0 && slices.ContainsFunc(o.faults, func(f fault) bool { return f.needsNamespaces }) {
		status, ran, err := netspace.Enter()
		if ran {
			exit(status, err)
		}
		if err != nil {
			exit(2, fmt.Errorf("the fault cut needs network namespaces: %w; remove it from -faults", err))
		}
		o.namespaces = true
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		exit(1, err)
	}
}

func exit(status int, err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "failover: FAILED:", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	os.Exit(status)
}

// testbed is a running cluster with the addresses and credentials that callers need.
type testbed struct {
	*localcluster.Cluster
	bridge       *netspace.Bridge  // nil if the masters are on loopback
	faktoryAddrs map[string]string // keyed by master name
	keyFile      string            // empty without TLS
	token        string
	credentials  *trust.Credentials // TLS credentials derived from token
	proxy        *reverseProxy      // nil if the SDKs reach the masters directly
}

func run(ctx context.Context, o options) (err error) {
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "failover: data in %s on %s\n", dir, storage)
	s := &testbed{faktoryAddrs: map[string]string{}}
	if s.Cluster, err = localcluster.NewCluster(o.binary, dir, 3, o.masterFlags...); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, s.Close())
		if s.bridge != nil {
			err = errors.Join(err, s.bridge.Close())
		}
		if err == nil { // keep the logs of a failed run
			err = os.RemoveAll(dir)
		}
	}()
	if err := s.start(ctx, o); err != nil {
		return err
	}
	if o.load > 0 {
		return runSteadyLoad(ctx, s, o.load)
	}
	if o.proxy != "" {
		if s.proxy, err = startProxy(ctx, s, o.proxy); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.proxy.close()) }()
	}
	return measureFaults(ctx, s, o)
}

// start gives the masters their addresses, starts them, and creates the token.
func (tb *testbed) start(ctx context.Context, o options) (err error) {
	if o.namespaces {
		if tb.bridge, err = netspace.NewBridge(1, tb.Masters()); err != nil {
			return err
		}
	}
	ports, err := localcluster.FreePorts(len(tb.Masters()))
	if err != nil {
		return err
	}
	for i, m := range tb.Masters() {
		if tb.bridge != nil {
			if err := tb.bridge.Place(m); err != nil {
				return err
			}
		}
		host, _, _ := net.SplitHostPort(m.HTTP) // the address is valid
		tb.faktoryAddrs[m.Name] = net.JoinHostPort(host, strconv.Itoa(ports[i]))
		m.Args = []string{"--fwp-addr", tb.faktoryAddrs[m.Name]}
		if o.namespaces && !o.tokens {
			m.Args = append(m.Args, "--insecure")
		}
	}
	if o.tokens {
		if err := tb.useTLS(); err != nil {
			return err
		}
	}
	if err := tb.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if _, err := tb.Leader(ctx); err != nil || !o.tokens {
		return err
	}
	return tb.createToken(ctx)
}

// useTLS gives the masters a cluster key. With a key, the Faktory port requires a password file,
// although this program's caller authenticates with its token's certificate.
func (tb *testbed) useTLS() error {
	tb.keyFile = filepath.Join(tb.Dir(), "cluster.key")
	key, err := trust.WriteKey(tb.keyFile)
	if err != nil {
		return err
	}
	passwords := filepath.Join(tb.Dir(), "faktory.passwords")
	for _, m := range tb.Masters() {
		m.Args = append(m.Args, "--fwp-password-file", passwords)
	}
	return errors.Join(os.WriteFile(passwords, []byte(trust.NewToken(key.Pin())+"\n"), 0o600), tb.UseKey(tb.keyFile))
}

// createToken creates the callers' token. No snapshot contains the token, so a restarted master
// knows it only after it has caught up.
func (tb *testbed) createToken(ctx context.Context) error {
	file := filepath.Join(tb.Dir(), "token")
	create := exec.CommandContext(ctx, tb.Binary(), "token", "create", "callers", "--may", "submit", "--out", file)
	create.Env = []string{"TASKRAFT_MASTERS=" + strings.Join(tb.Addrs(), ","), "TASKRAFT_CLUSTER_KEY_FILE=" + tb.keyFile}
	if out, err := create.CombinedOutput(); err != nil {
		return fmt.Errorf("create a token: %w: %s", err, out)
	}
	lines, err := trust.ReadSecrets(file, "token")
	if err != nil {
		return err
	}
	tb.token = lines[0]
	tb.credentials, err = trust.FromTokenFile(file, "")
	return err
}

// measureFaults runs all rounds, and prints the table.
func measureFaults(ctx context.Context, s *testbed, o options) (err error) {
	callers, err := startCallers(ctx, s, o.sdk)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, callers.stop()) }()
	var table strings.Builder
	table.WriteString("| fault |")
	for _, c := range callers.callers {
		table.WriteString(" " + c.name + " |")
	}
	table.WriteString("\n|---|" + strings.Repeat("---:|", len(callers.callers)) + "\n")
	for _, f := range o.faults {
		gaps := make([][]time.Duration, len(callers.callers))
		mostStalls := make([]int, len(callers.callers))
		for i := range o.rounds {
			round, err := f.runRound(ctx, s, callers, i)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", f.name, i+1, err)
			}
			fmt.Fprintf(os.Stderr, "failover: %s %d of %d: %v\n", f.name, i+1, o.rounds, round)
			for c, seen := range round {
				gaps[c] = append(gaps[c], seen.longestGap)
				mostStalls[c] = max(mostStalls[c], seen.stalls)
			}
		}
		table.WriteString("| " + f.title + " |")
		for c, g := range gaps {
			slices.Sort(g)
			table.WriteString(fmt.Sprintf(" %d / %d", g[len(g)/2].Milliseconds(), g[len(g)-1].Milliseconds()))
			if s.proxy != nil {
				table.WriteString(fmt.Sprintf(" (%d)", mostStalls[c]))
			}
			table.WriteString(" |")
		}
		table.WriteString("\n")
	}
	fmt.Printf("Median / longest gap between two acknowledged submits, in ms, over %d rounds:\n\n%s", o.rounds, table.String())
	if s.proxy != nil {
		fmt.Printf("\nIn parentheses: the most gaps above %v in one round.\n", minStall)
	}
	return nil
}
