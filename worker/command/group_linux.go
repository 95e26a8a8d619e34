package command

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// workerCgroupName is the name of the group that the worker moves to if it has to.
const workerCgroupName = "taskraft-worker"

// cgroupParent are the control groups of programs: version 2, below the one that this process was
// started in. Each is named by its program's mark. Nil: there are none.
type cgroupParent struct{ dir string }

// openCgroupParent has the kernel count in the groups what limits are for. If there are none yet (nil), it
// finds out whether this process may make some.
func openCgroupParent(l Limits, g *cgroupParent) (*cgroupParent, error) {
	if g == nil {
		var err error
		if g, err = findCgroupParent(); err != nil {
			return nil, err
		}
		if err := g.probe(); err != nil {
			return nil, err
		}
	}
	for _, c := range []struct {
		name  string
		limit int64
	}{{"memory", l.Memory}, {"pids", int64(l.Processes)}} {
		if c.limit == 0 {
			continue
		}
		if err := g.enableController(c.name); err != nil {
			return g, fmt.Errorf("limit the %s of cgroups: %w", c.name, err)
		}
	}
	return g, nil
}

// probe makes a group and removes it.
func (g *cgroupParent) probe() error {
	f, err := g.create(registry.runIDPrefix+"try", Limits{})
	if err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(f.Name(), "cgroup.kill")) // Linux 5.14
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// findCgroupParent returns where the groups of a worker's programs are, to the worker and to its guard.
func findCgroupParent() (*cgroupParent, error) {
	dir, err := ownCgroupDir("")
	if err != nil {
		return nil, fmt.Errorf("find the worker's cgroup: %w", err)
	}
	return &cgroupParent{strings.TrimSuffix(dir, "/"+workerCgroupName)}, nil
}

// ownCgroupDir returns the directory of this process's control group: that of version 1 that counts
// something, or that of version 2 ("").
func ownCgroupDir(controller string) (string, error) {
	own, err1 := os.ReadFile("/proc/self/cgroup")
	mounts, err2 := os.ReadFile("/proc/self/mountinfo")
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	return parseCgroupDir(string(own), string(mounts), controller)
}

// parseCgroupDir returns the directory of a process's control group, from what the kernel says of
// the process in cgroup and mountinfo.
func parseCgroupDir(own, mounts, controller string) (string, error) {
	kind := "cgroup2 "
	if controller != "" {
		kind = "cgroup "
	}
	for line := range strings.Lines(own) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // a number, what it counts, the path
		if len(fields) < 3 || !slices.Contains(strings.Split(fields[1], ","), controller) {
			continue
		}
		path := fields[2]
		for mount := range strings.Lines(mounts) {
			before, after, _ := strings.Cut(mount, " - ")
			fields := strings.Fields(before)                        // id, parent, device, root, where it is mounted …
			options := strings.Split(strings.TrimSpace(after), ",") // version 1 has one mount for each thing that it counts
			if !strings.HasPrefix(after, kind) || len(fields) < 5 || controller != "" && !slices.Contains(options, controller) {
				continue
			}
			if below, err := filepath.Rel(fields[3], path); err == nil && below != ".." && !strings.HasPrefix(below, "../") {
				return filepath.Join(fields[4], below), nil
			}
		}
	}
	return "", errors.New("it is not mounted")
}

// enableController makes the kernel count something in the groups. It does so only where no process is in the
// group above them: this one then moves into a group beside them.
func (g *cgroupParent) enableController(controller string) error {
	known, err := os.ReadFile(filepath.Join(g.dir, "cgroup.controllers"))
	if err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(string(known)), controller) {
		return errors.New("the controller is not enabled there")
	}
	enable := func() error {
		return os.WriteFile(filepath.Join(g.dir, "cgroup.subtree_control"), []byte("+"+controller), 0)
	}
	err = enable()
	if !errors.Is(err, syscall.EBUSY) {
		return err
	}
	workerCgroup := filepath.Join(g.dir, workerCgroupName)
	if err := os.Mkdir(workerCgroup, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := moveToCgroup(workerCgroup, os.Getpid()); err != nil {
		return err
	}
	return enable()
}

// startInCgroup makes a program start in a group.
func startInCgroup(attr *syscall.SysProcAttr, group *os.File) {
	attr.UseCgroupFD, attr.CgroupFD = true, int(group.Fd())
}

// moveToCgroup moves a process into a group.
func moveToCgroup(group string, pid int) error {
	return os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
}

func (g *cgroupParent) path(runID string) string { return filepath.Join(g.dir, "taskraft-"+runID) }

// create makes the group of a program, and returns its directory.
func (g *cgroupParent) create(runID string, l Limits) (*os.File, error) {
	path := g.path(runID)
	if err := os.Mkdir(path, 0o755); err != nil {
		return nil, fmt.Errorf("create a cgroup: %w", err)
	}
	for _, limit := range []struct {
		file string
		most int64
	}{{"memory.max", l.Memory}, {"memory.oom.group", min(l.Memory, 1)}, {"pids.max", int64(l.Processes)}} { // all of them end, or none
		if limit.most == 0 {
			continue
		}
		err := os.WriteFile(filepath.Join(path, limit.file), strconv.AppendInt(nil, limit.most, 10), 0)
		if errors.Is(err, os.ErrNotExist) && limit.file != "pids.max" {
			continue // each process has its limit nevertheless; openCgroupParent has said so
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("set cgroup limits: %w", err), os.Remove(path))
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a cgroup: %w", err), os.Remove(path))
	}
	return f, nil
}

// kill kills all that is in the group of a program, if it has one.
func (g *cgroupParent) kill(runID string) {
	if g != nil {
		_ = os.WriteFile(filepath.Join(g.path(runID), "cgroup.kill"), []byte("1"), 0) // no group: nothing to kill
	}
}

// remove kills what is left in a group and removes it, or tries again after a pause that doubles, since
// processes take a moment to die. What hangs in the kernel for long is left to the guard.
func (g *cgroupParent) remove(runID string, delay time.Duration) {
	g.kill(runID)
	if err := os.Remove(g.path(runID)); errors.Is(err, syscall.EBUSY) && delay < time.Minute {
		time.AfterFunc(delay, func() { g.remove(runID, 2*delay) })
	}
}

// removeAll kills and removes the groups whose marks begin with prefix, and returns how many are left.
func (g *cgroupParent) removeAll(prefix string) (remaining int) {
	if g == nil {
		return 0
	}
	entries, _ := os.ReadDir(g.dir) // what was read until an error is of use
	for _, e := range entries {
		runID, ok := strings.CutPrefix(e.Name(), "taskraft-")
		if !ok || !strings.HasPrefix(runID, prefix) {
			continue
		}
		g.kill(runID)
		if err := os.Remove(g.path(runID)); err != nil && !errors.Is(err, os.ErrNotExist) {
			remaining++
		}
	}
	return remaining
}

// findOOMCounter returns the file with the narrowest count of OOM kills that includes all commands.
func findOOMCounter() string {
	var files []string
	if g, err := findCgroupParent(); err == nil {
		files = append(files, filepath.Join(g.dir, "memory.events"))
	}
	if dir, err := ownCgroupDir("memory"); err == nil {
		files = append(files, filepath.Join(dir, "memory.oom_control"))
	}
	for _, file := range files {
		if _, ok := readOOMKills(file); ok {
			return file
		}
	}
	return "/proc/vmstat"
}
