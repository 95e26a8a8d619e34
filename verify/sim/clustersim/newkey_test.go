package clustersim

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/security/trust"
	sdk "github.com/taskraft/taskraft/worker"
)

// TestClusterKeyRotation replaces the key of a busy cluster, in the documented order. No call may
// fail, no worker may lose its session, and there must be no election.
func TestClusterKeyRotation(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	dir := inMemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(dir, "cluster.key")
		old := trust.NewKey()
		next := trust.NewKey()
		write := func(lines ...string) {
			if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(old)
		env := faultFreeEnv(dir)
		var mu sync.Mutex
		var gates []*trust.Negotiator
		env.newNegotiator = func(master string) *trust.Negotiator {
			creds, err := trust.MasterFromKeyFile(file, master)
			if err != nil {
				t.Fatal(err)
			}
			mu.Lock()
			defer mu.Unlock()
			gates = append(gates, trust.NewNegotiator(creds, false))
			return gates[len(gates)-1]
		}
		for _, m := range env.masters {
			m.start(diskCopy{dir: m.dataDir()})
		}
		load := startWorkload(t, env, file)
		calls := 0
		for _, lines := range [][]string{{old, next}, {next, old}, {next}, {next}} {
			calls += load.runTasks(15 * time.Second)
			write(lines...)
		}
		workerLog := load.finish()
		for _, g := range gates {
			if key, err := trust.ParseKey(old); err != nil || g.Trusts(key.Pin()) {
				t.Errorf("a master still trusts the old key (%v)", err)
			}
		}
		if attachments := regexp.MustCompile(`session=\d+ term=\d+`).FindAllString(workerLog, -1); len(attachments) < 2 {
			t.Errorf("the worker's stream did not end with the old key:\n%s", workerLog)
		} else {
			for _, attachment := range attachments {
				if attachment != attachments[0] {
					t.Errorf("the worker was attached as %s, then as %s", attachments[0], attachment)
				}
			}
		}
		if calls < 300 || len(env.problems) > 0 {
			t.Errorf("after %d calls: %v", calls, env.problems)
		}
		env.stopMasters()
	})
}

// faultFreeEnv returns an environment with three masters and no faults.
func faultFreeEnv(dir string) *simEnv {
	env := newSimEnv(1, dir, nil)
	env.swarm = swarm{
		masters: 3, programs: 1, sdkWorkers: 1, latency: 200 * time.Microsecond, jitter: 100 * time.Microsecond,
		maxSyncTime: 200 * time.Microsecond, snapshotBytes: 1 << 20, snapshotAge: time.Hour, scrubInterval: time.Hour, fastFailover: true,
	}
	env.net, env.masters = newNetwork(env.newRand(1), env.swarm), nil
	for i := range env.swarm.masters {
		m := newMaster(env, i)
		m.driftStart = time.Now()
		env.masters = append(env.masters, m)
	}
	return env
}

// workload is a client and a worker that read the cluster key from a file.
type workload struct {
	t            *testing.T
	client       *client.Client
	stop         context.CancelFunc
	workerExited chan error
	log          strings.Builder // only the worker writes the log, until it exits
}

func startWorkload(t *testing.T, env *simEnv, file string) *workload {
	var masters []string
	for i := range env.masters {
		masters = append(masters, apiAddress(i))
	}
	from := func(addr string) []grpc.DialOption {
		host := env.net.hosts[addr]
		return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return env.net.dial(ctx, host, host.boot, addr)
		})}
	}
	l := &workload{t: t, workerExited: make(chan error, 1)}
	var err error
	if l.client, err = client.New(client.Config{Masters: masters, ClusterKeyFile: file, DialOptions: from(programAddress(0))}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	l.stop = stop
	go func() {
		l.workerExited <- sdk.Run(ctx, sdk.Config{
			Masters: masters, ClusterKeyFile: file, DialOptions: from(runnerAddress(0)), ID: "w1", Slots: 4, Logger: slog.New(slog.NewTextHandler(&l.log, nil)),
			Default: func(_ context.Context, t *sdk.Task) (sdk.Result, error) { return sdk.Result{Data: t.Payload}, nil },
		})
	}()
	return l
}

// runTasks runs tasks from three goroutines for the duration d, and returns their number.
func (l *workload) runTasks(d time.Duration) int {
	var wg sync.WaitGroup
	var n atomic.Int32
	end := time.Now().Add(d)
	for range 3 {
		wg.Go(func() {
			for ; time.Now().Before(end); n.Add(1) {
				l.runTask()
			}
		})
	}
	wg.Wait()
	return int(n.Load())
}

// runTask submits a task, and waits for it to finish.
func (l *workload) runTask() {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	r, err := l.client.Submit(ctx, client.Task{Payload: []byte("x")})
	if err == nil {
		_, err = l.client.Wait(ctx, r.ID)
	}
	if err != nil {
		l.t.Errorf("a call failed: %v", err)
	}
	_ = sleep(ctx, 300*time.Millisecond)
}

// finish stops the worker and the client, and returns the worker's log.
func (l *workload) finish() string {
	l.stop()
	if err := errors.Join(<-l.workerExited, l.client.Close()); err != nil {
		l.t.Error(err)
	}
	return l.log.String()
}
