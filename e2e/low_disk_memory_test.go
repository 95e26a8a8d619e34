package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestRealFullDisks fills real file systems. When the leader's disk is full, it must hand over to a
// master with free space. When all disks are full, submits must be rejected, but a running task can
// still be completed. Once space is freed, submits must be accepted again.
func TestRealFullDisks(t *testing.T) {
	dir, err := os.MkdirTemp(scratchDir, "full-")
	must(t, err)
	c, err := localcluster.NewCluster(binary, dir, 3)
	must(t, err)
	for _, m := range c.Masters() {
		mountSmallTmpfs(t, filepath.Join(dir, m.Name))
	}
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.Start())
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	cl := newClient(t, c.Addrs())

	fillers := []string{fillDisk(t, dir, leader)}
	other, err := c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	t.Logf("%s is full, %s leads", leader.Name, other.Name)
	p := newPullWorker(t, c, "p1", "p1")
	held, err := cl.Submit(withTimeout(t, time.Minute), shellTask(t, "p1", "true"))
	must(t, err)
	a := p.mustRequest()
	if a.GetTask() != held.ID {
		t.Fatalf("the puller got task %d, want %d", a.GetTask(), held.ID)
	}
	requests := makeUnansweredAsk(t, cl)
	for _, m := range c.Masters() {
		if m != leader {
			fillers = append(fillers, fillDisk(t, dir, m))
		}
	}
	awaitSubmitReason(t, cl, reason.DiskLow)
	expectOutcome(t, "a completion while all disks are low", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
	for _, repeat := range requests {
		if _, err := cl.Ask(withTimeout(t, time.Minute), repeat); !errors.Is(err, client.ErrNoAnswer) {
			t.Errorf("a repeated request while all disks are low: %v, want its first outcome", err)
		}
	}
	for _, f := range fillers {
		must(t, os.Remove(f))
	}
	awaitSubmitReason(t, cl, "")
}

// makeUnansweredAsk sends an ask to a task, and cancels the task before it answers. It returns two
// signals that repeat the ask, one addressed by unique key and one by task id.
func makeUnansweredAsk(t *testing.T, cl *client.Client) []client.Signal {
	t.Helper()
	ctx := withTimeout(t, time.Minute)
	byKey := client.Signal{UniqueKey: "cart", Name: "add", RequestID: "r1", Start: &client.Task{Queue: "carts"}}
	asked := make(chan error, 1)
	go func() {
		_, err := cl.Ask(ctx, byKey)
		asked <- err
	}()
	var id uint64
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "the request has started its task", func() bool {
		found, _ := cl.Find(ctx, "cart")
		id = found.GetId()
		return id != 0
	}))
	_, _, err := cl.Cancel(ctx, id, "")
	must(t, err)
	if err := <-asked; !errors.Is(err, client.ErrNoAnswer) {
		t.Fatalf("the request of a cancelled task: %v", err)
	}
	return []client.Signal{byKey, {Task: id, Name: byKey.Name, RequestID: byKey.RequestID}}
}

// mountSmallTmpfs mounts a tmpfs of 640 MiB at dir. It skips the test if mounting is not allowed.
func mountSmallTmpfs(t *testing.T, dir string) {
	t.Helper()
	must(t, os.Mkdir(dir, 0o700))
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=640m,mode=0700"); err != nil {
		t.Skipf("skipped: no small file system can be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// fillDisk allocates a file that takes a master's free space below the watermark, and returns its
// path.
func fillDisk(t *testing.T, dir string, m *localcluster.Master) string {
	t.Helper()
	name := filepath.Join(dir, m.Name, "filler")
	f, err := os.Create(name)
	must(t, err)
	must(t, unix.Fallocate(int(f.Fd()), 0, 0, 300<<20))
	must(t, f.Close())
	return name
}

// awaitSubmitReason submits tasks until one is rejected with the reason want. If want is empty, it
// waits until one is accepted.
func awaitSubmitReason(t *testing.T, cl *client.Client, want string) {
	t.Helper()
	ctx := withTimeout(t, time.Minute)
	must(t, localcluster.Poll(ctx, 100*time.Millisecond, "a submit is answered with "+want, func() bool {
		_, err := cl.Submit(ctx, shellTask(t, "other", "true"))
		e, isRejection := errors.AsType[*client.Error](err)
		return (err == nil && want == "") || (isRejection && e.Reason == want)
	}))
}

// TestMemoryLow submits tasks to masters with little memory until they reject the submits, and then
// purges the queue. No master may crash, and submits must be accepted again.
func TestMemoryLow(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "64MiB")
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	task := client.Task{Queue: "much", Kind: "none", Delay: time.Hour, Payload: make([]byte, 900)}
	many := make([]client.Task, 500)
	for i := range many {
		many[i] = task
	}
	accepted := 0
	for err == nil {
		if _, err = cl.SubmitMany(ctx, many); err == nil {
			accepted += len(many)
		}
	}
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Reason != reason.MemoryLow {
		t.Fatalf("after %d tasks: %v, want %s", accepted, err, reason.MemoryLow)
	}
	t.Logf("%d tasks were accepted", accepted)
	mustRunCLI(t, c, "queue", "purge", "much", "--yes")
	mustRunCLI(t, c, "queue", "set", "much", "--retain-count", "0")
	awaitSubmitReason(t, cl, "")
	for _, m := range c.Masters() {
		if !m.Running() {
			t.Errorf("%s has died", m.Name)
		}
	}
	if s := awaitStatus(t, leader); !s.GetServing() {
		t.Logf("leadership moved from %s meanwhile", leader.Name)
	}
}
