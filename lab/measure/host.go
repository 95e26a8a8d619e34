package measure

import (
	"os"
	"runtime"
	"strings"
)

// Host describes the machine on which a benchmark runs. Its strings are empty on a system without
// /proc.
type Host struct {
	CPU    string // the CPU's model name
	CPUs   int
	Memory string // as the kernel prints it, such as "8131940 kB"
	Kernel string // the kernel's version, as in uname -r
}

// ThisHost describes this machine.
func ThisHost() Host {
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return Host{
		CPU: readKeyValue("/proc/cpuinfo", "model name"), CPUs: runtime.NumCPU(), Memory: readKeyValue("/proc/meminfo", "MemTotal"),
		Kernel: strings.TrimSpace(string(kernel)),
	}
}

// readKeyValue returns the value of the first "key: value" line of a file that has this key, or "".
func readKeyValue(path, key string) string {
	data, _ := os.ReadFile(path)
	for line := range strings.Lines(string(data)) {
		if name, value, found := strings.Cut(line, ":"); found && strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
