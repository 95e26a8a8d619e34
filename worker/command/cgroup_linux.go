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

// workerCgroupName names the cgroup that the worker moves itself into if necessary. See
// enableController.
const workerCgroupName = "taskraft-worker"

// cgroupParent is the version 2 cgroup in which this process was started. The cgroups of commands
// are created below it, and are named after their run ids. A nil *cgroupParent means that commands
// have no cgroups.
type cgroupParent struct{ dir string }

// openCgroupParent enables the controllers that l needs for the cgroups of commands. If g is nil,
// it first finds the parent cgroup and checks that this process may create cgroups there. If only a
// controller fails, it returns both the parent and an error.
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

// probe checks that a cgroup can be created and supports cgroup.kill.
func (g *cgroupParent) probe() error {
	f, err := g.create(registry.runIDPrefix+"try", Limits{})
	if err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(f.Name(), "cgroup.kill")) // Linux 5.14
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// findCgroupParent locates the parent of the commands' cgroups. The worker uses it, and so does the
// guard process, which cleans up after the worker has exited.
func findCgroupParent() (*cgroupParent, error) {
	dir, err := ownCgroupDir("")
	if err != nil {
		return nil, fmt.Errorf("find the worker's cgroup: %w", err)
	}
	return &cgroupParent{strings.TrimSuffix(dir, "/"+workerCgroupName)}, nil
}

// ownCgroupDir returns the directory of this process's version 1 cgroup for a controller or, if
// controller is "", of its version 2 cgroup.
func ownCgroupDir(controller string) (string, error) {
	own, err1 := os.ReadFile("/proc/self/cgroup")
	mounts, err2 := os.ReadFile("/proc/self/mountinfo")
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	return parseCgroupDir(string(own), string(mounts), controller)
}

// parseCgroupDir implements ownCgroupDir. own and mounts are the contents of the process's cgroup
// and mountinfo files in /proc.
func parseCgroupDir(own, mounts, controller string) (string, error) {
	kind := "cgroup2 "
	if controller != "" {
		kind = "cgroup "
	}
	for line := range strings.Lines(own) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy id, controllers, path
		if len(fields) < 3 || !slices.Contains(strings.Split(fields[1], ","), controller) {
			continue
		}
		path := fields[2]
		for mount := range strings.Lines(mounts) {
			before, after, _ := strings.Cut(mount, " - ")
			fields := strings.Fields(before) // id, parent, device, root, mount point …
			// version 1 has a separate mount for each controller
			options := strings.Split(strings.TrimSpace(after), ",")
			if !strings.HasPrefix(after, kind) || len(fields) < 5 || (controller != "" && !slices.Contains(options, controller)) {
				continue
			}
			if below, err := filepath.Rel(fields[3], path); err == nil && below != ".." && !strings.HasPrefix(below, "../") {
				return filepath.Join(fields[4], below), nil
			}
		}
	}
	return "", errors.New("it is not mounted")
}

// enableController enables a controller for the cgroups of commands. The kernel allows that only if
// the parent cgroup contains no process, so the worker moves itself into a sibling cgroup if
// necessary.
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

// startInCgroup sets attr so that the process starts in the cgroup whose directory is group.
func startInCgroup(attr *syscall.SysProcAttr, group *os.File) {
	attr.UseCgroupFD, attr.CgroupFD = true, int(group.Fd())
}

// moveToCgroup moves a process into the cgroup whose directory is group.
func moveToCgroup(group string, pid int) error {
	return os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
}

func (g *cgroupParent) path(runID string) string { return filepath.Join(g.dir, "taskraft-"+runID) }

// create creates the cgroup of a command with the limits l, and returns its open directory.
func (g *cgroupParent) create(runID string, l Limits) (*os.File, error) {
	path := g.path(runID)
	if err := os.Mkdir(path, 0o755); err != nil {
		return nil, fmt.Errorf("create a cgroup: %w", err)
	}
	for _, limit := range []struct {
		file string
		most int64
	}{{"memory.max", l.Memory}, {"memory.oom.group", min(l.Memory, 1)}, {"pids.max", int64(l.Processes)}} { // memory.oom.group makes the OOM killer kill all processes together
		if limit.most == 0 {
			continue
		}
		err := os.WriteFile(filepath.Join(path, limit.file), strconv.AppendInt(nil, limit.most, 10), 0)
		if errors.Is(err, os.ErrNotExist) && limit.file != "pids.max" {
			continue // the rlimit still applies to each process, and the worker has warned at startup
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

// kill kills all processes in the cgroup of a command, if it has one. g may be nil.
func (g *cgroupParent) kill(runID string) {
	if g != nil {
		// without a cgroup there is nothing to kill
		_ = os.WriteFile(filepath.Join(g.path(runID), "cgroup.kill"), []byte("1"), 0)
	}
}

// remove kills the remaining processes of a command's cgroup and removes the cgroup. Processes take
// a moment to exit, so it retries after delay, which doubles each time. After about a minute it
// leaves the cgroup to the guard.
func (g *cgroupParent) remove(runID string, delay time.Duration) {
	g.kill(runID)
	if err := os.Remove(g.path(runID)); errors.Is(err, syscall.EBUSY) && delay < time.Minute {
		time.AfterFunc(delay, func() { g.remove(runID, 2*delay) })
	}
}

// removeAll kills and removes the cgroups whose run ids start with prefix, and returns how many
// could not be removed yet. g may be nil.
func (g *cgroupParent) removeAll(prefix string) (remaining int) {
	if g == nil {
		return 0
	}
	entries, _ := os.ReadDir(g.dir) // a partial listing is still useful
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

// findOOMCounter returns the path of a file that counts the OOM kills of all commands, and of as
// few other processes as possible. It prefers the counter of the worker's cgroup to that of the
// whole machine.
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
