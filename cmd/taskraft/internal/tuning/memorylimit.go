package tuning

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// MemoryLimit returns the memory in bytes that this process may use by the control groups
// that it is in, 0 without a limit. A limit of any group above its own counts too, as that
// of a slice or a pod.
func MemoryLimit() int64 { return memoryLimit("/") }

// unlimitedThreshold is less than what version 1 says without a limit, and more than any memory.
const unlimitedThreshold = 1 << 60

// cgroupHierarchy is a tree of control groups, as it is mounted, that limits memory.
type cgroupHierarchy struct {
	mount      string // where it is mounted
	root       string // the group that is seen there
	limitFiles []string
}

// memoryLimit looks in a file tree that has /proc and the control groups.
func memoryLimit(fsRoot string) (lowest int64) {
	mounts, err := os.ReadFile(filepath.Join(fsRoot, "proc/self/mountinfo"))
	if err != nil {
		return 0 // no Linux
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
			for _, file := range h.limitFiles {
				if n := readLimit(filepath.Join(fsRoot, dir, file)); n > 0 && (lowest == 0 || n < lowest) {
					lowest = n
				}
			}
		}
	}
	return lowest
}

// parseOwnCgroups returns this process's groups from /proc/self/cgroup: that of version 1 that has
// the memory controller, and that of version 2. A system can have both.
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

// parseMount reads a line of /proc/self/mountinfo; not ok if it is no hierarchy that limits
// memory. The fields are: id, parent, device, root, mount point, options, more options,
// a dash, type, source, options of the file system.
func parseMount(line string) (h cgroupHierarchy, isV2, ok bool) {
	left, right, _ := strings.Cut(line, " - ")
	mountFields, fsFields := strings.Fields(left), strings.Fields(right)
	if len(mountFields) < 5 || len(fsFields) < 3 {
		return h, false, false
	}
	h = cgroupHierarchy{mount: mountFields[4], root: mountFields[3]}
	switch {
	case fsFields[0] == "cgroup2":
		h.limitFiles = []string{"memory.max", "memory.high"}
		return h, true, true
	case fsFields[0] == "cgroup" && slices.Contains(strings.Split(fsFields[2], ","), "memory"):
		h.limitFiles = []string{"memory.limit_in_bytes"}
		return h, false, true
	}
	return h, false, false
}

// ancestorDirs returns the directories of a group and of all above it that are seen.
func (h cgroupHierarchy) ancestorDirs(group string) []string {
	rel, inside := strings.CutPrefix(group, strings.TrimSuffix(h.root, "/"))
	if !inside || strings.HasPrefix(rel, "/..") { // a container may see its own group alone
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

// readLimit returns the limit in a file, 0 if it says none.
func readLimit(name string) int64 {
	b, err := os.ReadFile(name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil || n >= unlimitedThreshold { // "max", or what version 1 says
		return 0
	}
	return n
}
