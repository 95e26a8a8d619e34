package tuning

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// MemoryLimit returns the memory limit in bytes that this process's cgroups impose, or 0 if there
// is none. The limits of ancestor cgroups, such as a slice or a pod, count too.
func MemoryLimit() int64 { return memoryLimit("/") }

// unlimitedThreshold is less than the value with which cgroup v1 means "no limit", and more than
// any real memory size.
const unlimitedThreshold = 1 << 60

// cgroupHierarchy is a mounted cgroup tree that can limit memory.
type cgroupHierarchy struct {
	mount                string // the mount point
	root                 string // the cgroup that is visible at the mount point
	memoryLimitFileNames []string
}

// memoryLimit implements MemoryLimit for a file tree that has /proc and the cgroup mounts below
// fsRoot.
func memoryLimit(fsRoot string) (lowest int64) {
	mounts, err := os.ReadFile(filepath.Join(fsRoot, "proc/self/mountinfo"))
	if err != nil {
		return 0 // not Linux
	}
	groups, err := os.ReadFile(filepath.Join(fsRoot, "proc/self/cgroup"))
	if err != nil {
		return 0
	}
	v1, v2 := parseOwnCgroups(string(groups))
	for line := range strings.Lines(string(mounts)) {
		h, isV2, ok := parseMount(line)
		if !ok {
			continue
		}
		group := v1
		if isV2 {
			group = v2
		}
		for _, dir := range h.ancestorDirs(group) {
			for _, file := range h.memoryLimitFileNames {
				if n := readLimit(filepath.Join(fsRoot, dir, file)); n > 0 && (lowest == 0 || n < lowest) {
					lowest = n
				}
			}
		}
	}
	return lowest
}

// parseOwnCgroups parses /proc/self/cgroup. It returns this process's v1 cgroup for the memory
// controller, and its v2 cgroup. A system can have both.
func parseOwnCgroups(lines string) (v1, v2 string) {
	for line := range strings.Lines(lines) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(parts) < 3:
		case parts[0] == "0" && parts[1] == "":
			v2 = parts[2]
		case slices.Contains(strings.Split(parts[1], ","), "memory"):
			v1 = parts[2]
		}
	}
	return v1, v2
}

// parseMount parses a line of /proc/self/mountinfo. ok is false unless the line describes a
// hierarchy that can limit memory. The fields are id, parent, device, root, mount point, options,
// optional fields, a dash, type, source, and the file system's options.
func parseMount(line string) (h cgroupHierarchy, isV2, ok bool) {
	left, right, _ := strings.Cut(line, " - ")
	mountFields, fsFields := strings.Fields(left), strings.Fields(right)
	if len(mountFields) < 5 || len(fsFields) < 3 {
		return h, false, false
	}
	h = cgroupHierarchy{mount: mountFields[4], root: mountFields[3]}
	switch {
	case fsFields[0] == "cgroup2":
		h.memoryLimitFileNames = []string{"memory.max", "memory.high"}
		return h, true, true
	case fsFields[0] == "cgroup" && slices.Contains(strings.Split(fsFields[2], ","), "memory"):
		h.memoryLimitFileNames = []string{"memory.limit_in_bytes"}
		return h, false, true
	}
	return h, false, false
}

// ancestorDirs returns the directories of a cgroup and of all its visible ancestors.
func (h cgroupHierarchy) ancestorDirs(group string) []string {
	rel, inside := strings.CutPrefix(group, strings.TrimSuffix(h.root, "/"))
	if !inside || strings.HasPrefix(rel, "/..") { // a container may see only its own cgroup
		rel = "/"
	}
	var dirs []string
	for rel = path.Clean("/" + rel); ; rel = path.Dir(rel) {
		dirs = append(dirs, path.Join(h.mount, rel))
		if rel == "/" {
			return dirs
		}
	}
}

// readLimit returns the limit in a file, or 0 if the file is unreadable or sets no limit.
func readLimit(name string) int64 {
	b, err := os.ReadFile(name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil || n >= unlimitedThreshold { // "max" in v2, or a huge number in v1
		return 0
	}
	return n
}
