package tuning

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMemoryLimit(t *testing.T) {
	const (
		v2     = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n"
		v1     = "41 30 0:37 / /sys/fs/cgroup/memory rw shared:16 - cgroup cgroup rw,memory\n"
		v1cpu  = "40 30 0:36 / /sys/fs/cgroup/cpu rw shared:15 - cgroup cgroup rw,cpu\n"
		docker = "41 30 0:37 /docker/5f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n"
	)
	for _, c := range []struct {
		name           string
		mounts, groups string
		limits         map[string]string // file contents, by path below /sys/fs/cgroup
		want           int64
	}{
		{"a service of systemd", v2, "0::/system.slice/taskraft.service\n", map[string]string{
			"system.slice/memory.max": "max\n", "system.slice/taskraft.service/memory.max": "2000\n",
		}, 2000},
		{"a slice with less", v2, "0::/system.slice/taskraft.service\n", map[string]string{
			"system.slice/memory.max": "1000\n", "system.slice/taskraft.service/memory.max": "2000\n",
		}, 1000},
		{"slowed down before", v2, "0::/a\n", map[string]string{"a/memory.max": "2000\n", "a/memory.high": "1500\n"}, 1500},
		{"a container", v2, "0::/\n", map[string]string{"memory.max": "3000\n"}, 3000},
		{"a container that sees its group from outside", v2, "0::/../../pod\n", map[string]string{"memory.max": "3000\n"}, 3000},
		{"no limit", v2, "0::/a\n", map[string]string{"a/memory.max": "max\n", "a/memory.high": "max\n"}, 0},
		{"another group's", v2, "0::/a\n", map[string]string{"b/memory.max": "5\n"}, 0},
		{"version 1", v1cpu + v1, "4:cpu:/x\n5:memory:/a/b\n", map[string]string{
			"memory/a/memory.limit_in_bytes": "7000\n", "memory/a/b/memory.limit_in_bytes": "9223372036854771712\n", "cpu/x/memory.limit_in_bytes": "1\n",
		}, 7000},
		{"version 1 without a limit", v1, "5:memory:/\n", map[string]string{"memory/memory.limit_in_bytes": "9223372036854771712\n"}, 0},
		{"version 1 in a container", docker, "5:hugetlb,memory:/docker/5f\n", map[string]string{"memory/memory.limit_in_bytes": "8000\n"}, 8000},
		{"both versions", v1 + v2, "5:memory:/a\n0::/a\n", map[string]string{"memory/a/memory.limit_in_bytes": "6000\n"}, 6000},
		{"no control groups", "", "", nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			tree := t.TempDir()
			put := func(name, content string) {
				name = filepath.Join(tree, name)
				if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			put("proc/self/mountinfo", c.mounts)
			put("proc/self/cgroup", c.groups)
			for name, content := range c.limits {
				put(filepath.Join("sys/fs/cgroup", name), content)
			}
			if got := memoryLimit(tree); got != c.want {
				t.Errorf("limit %d, want %d", got, c.want)
			}
		})
	}
	if got := memoryLimit(t.TempDir()); got != 0 {
		t.Errorf("limit %d on a system without /proc", got)
	}
}
