package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// freezeFunc suspends a process, and returns a function that resumes it.
type freezeFunc func(ctx context.Context, s *testbed, p *localcluster.Process) (thaw func() error, err error)

// freezeBySignal suspends only the process itself. A worker's subprocesses keep running.
func freezeBySignal(_ context.Context, _ *testbed, p *localcluster.Process) (func() error, error) {
	return func() error { return p.Signal(syscall.SIGCONT) }, p.Signal(syscall.SIGSTOP)
}

// freezeByCgroup suspends the process and all its subprocesses, like a paused container or virtual
// machine.
func freezeByCgroup(ctx context.Context, s *testbed, p *localcluster.Process) (func() error, error) {
	g, err := newCgroup(fmt.Sprintf("%s-%d", s.label, p.PID()))
	if err != nil {
		return nil, err
	}
	if err := g.freeze(ctx, p.PID()); err != nil {
		return nil, errors.Join(err, g.thaw(ctx))
	}
	return func() error { return g.thaw(context.WithoutCancel(ctx)) }, nil
}

// cgroup is a version 2 control group below this program's own.
type cgroup struct{ parentDir, dir string }

// newCgroup creates a cgroup. It fails if the kernel has no cgroup freezer or denies access.
func newCgroup(name string) (*cgroup, error) {
	parentDir, err := ownCgroup()
	if err != nil {
		return nil, err
	}
	g := &cgroup{parentDir: parentDir, dir: filepath.Join(parentDir, fmt.Sprintf("taskraft-chaos-%d-%s", os.Getpid(), name))}
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make a cgroup: %w", err)
	}
	if _, err := os.Stat(filepath.Join(g.dir, "cgroup.freeze")); err != nil {
		return nil, errors.Join(fmt.Errorf("cgroups cannot freeze: %w", err), os.Remove(g.dir))
	}
	return g, nil
}

// checkCgroupFreezer returns an error if processes cannot be frozen with a cgroup.
func checkCgroupFreezer(name string) error {
	g, err := newCgroup(name)
	if err != nil {
		return err
	}
	return os.Remove(g.dir)
}

// ownCgroup returns the directory of the cgroup that this program is in.
func ownCgroup() (string, error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return "", fmt.Errorf("find cgroups: %w", err)
	}
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", fmt.Errorf("find cgroups: %w", err)
	}
	root, path := "", ""
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "cgroup2" {
			root = f[1]
		}
	}
	for line := range strings.Lines(string(groups)) {
		if p, ok := strings.CutPrefix(line, "0::"); ok {
			path = strings.TrimSpace(p)
		}
	}
	if root == "" || path == "" {
		return "", errors.New("no cgroups of version 2")
	}
	return filepath.Join(root, path), nil
}

// freeze moves a process and its descendants into the group, and returns when all are frozen.
func (g *cgroup) freeze(ctx context.Context, pid int) error {
	if err := g.write("cgroup.freeze", "1"); err != nil {
		return err
	}
	for settled := false; !settled; { // repeat, to catch processes that were forked during the previous pass
		settled = true
		all, err := processTree(pid)
		if err != nil {
			return err
		}
		members, err := g.members()
		if err != nil {
			return err
		}
		for _, p := range all {
			if slices.Contains(members, p) {
				continue
			}
			settled = false
			if err := g.move(p, g.dir); err != nil {
				return err
			}
		}
	}
	return localcluster.Poll(ctx, time.Millisecond, "the cgroup is frozen", func() bool {
		events, err := os.ReadFile(filepath.Join(g.dir, "cgroup.events"))
		return err == nil && strings.Contains(string(events), "frozen 1")
	})
}

// thaw resumes all processes, moves them back to the parent group, and removes the group.
func (g *cgroup) thaw(ctx context.Context) error {
	if err := g.write("cgroup.freeze", "0"); err != nil {
		return err
	}
	var lastErr error
	err := localcluster.Poll(ctx, 10*time.Millisecond, "the cgroup is empty", func() bool {
		members, err := g.members()
		for _, p := range members {
			err = errors.Join(err, g.move(p, g.parentDir))
		}
		lastErr = errors.Join(err, os.Remove(g.dir))
		return lastErr == nil
	})
	if err != nil {
		return errors.Join(err, lastErr)
	}
	return nil
}

func (g *cgroup) write(name, text string) error {
	return os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0)
}

// move moves a process into the cgroup directory to. It ignores a process that has exited.
func (*cgroup) move(pid int, to string) error {
	err := os.WriteFile(filepath.Join(to, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
	if errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}

func (g *cgroup) members() (pids []int, err error) {
	f, err := os.Open(filepath.Join(g.dir, "cgroup.procs"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		pid, err := strconv.Atoi(lines.Text())
		if err != nil {
			return nil, err
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// processTree returns a process and all its descendants.
func processTree(pid int) ([]int, error) {
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, err
	}
	children := make(map[int][]int)
	for _, path := range stats {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // the process has exited
		}
		if err != nil {
			return nil, err
		}
		var child, parent int
		var state string
		name := strings.LastIndex(string(text), ")") // "17 (a name) S 1 …"
		if _, err := fmt.Sscan(string(text[:max(name, 0)]), &child); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		if _, err := fmt.Sscan(string(text[name+1:]), &state, &parent); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		if state != "Z" {
			children[parent] = append(children[parent], child)
		}
	}
	all := []int{pid}
	for i := 0; i < len(all); i++ {
		all = append(all, children[all[i]]...)
	}
	return all, nil
}
