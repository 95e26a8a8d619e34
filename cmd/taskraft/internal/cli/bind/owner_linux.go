package bind

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// stateListen is TCP_LISTEN in /proc/net/tcp.
const stateListen = "0A"

// PortOwner returns the pid and name of the process that listens on a TCP port, or 0 and "" if this
// user cannot see it. Masters and workers hide their file descriptors, so if no visible process has
// the socket, PortOwner guesses among the taskraft processes. If several of them could be the
// listener, it returns only the name.
func PortOwner(port string) (pid int, name string) {
	n, err := strconv.Atoi(port)
	if err != nil {
		return 0, ""
	}
	inodes := make(map[string]string)
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		addListeningSockets(table, fmt.Sprintf(":%04X", n), inodes)
	}
	links, _ := filepath.Glob("/proc/[0-9]*/fd/[0-9]*")
	for _, link := range links {
		target, err := os.Readlink(link)
		if _, ok := inodes[target]; err != nil || !ok {
			continue
		}
		process := filepath.Dir(filepath.Dir(link))
		pid, _ = strconv.Atoi(filepath.Base(process))
		comm, _ := os.ReadFile(filepath.Join(process, "comm"))
		return pid, strings.TrimSpace(string(comm))
	}
	for _, uid := range inodes {
		return guessTaskraftOwner(uid, port)
	}
	return 0, ""
}

// guessTaskraftOwner looks for the listener among the taskraft processes of a user. It prefers a
// process whose command line mentions the port.
func guessTaskraftOwner(uid, port string) (pid int, name string) {
	const programName = "taskraft"
	var found []int
	names, _ := filepath.Glob("/proc/[0-9]*/comm")
	for _, file := range names {
		process := filepath.Dir(file)
		comm, _ := os.ReadFile(file)
		status, _ := os.ReadFile(filepath.Join(process, "status"))
		if strings.TrimSpace(string(comm)) != programName || !strings.Contains(string(status), "\nUid:\t"+uid+"\t") {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(process))
		if args, _ := os.ReadFile(filepath.Join(process, "cmdline")); strings.Contains(string(args), ":"+port+"\x00") {
			return pid, programName
		}
		found = append(found, pid)
	}
	switch len(found) {
	case 0:
		return 0, ""
	case 1:
		return found[0], programName
	}
	return 0, programName
}

// addListeningSockets reads a /proc/net table, and adds the sockets that listen on a port to
// inodes. Each key has the form of a link target in /proc/PID/fd, and its value is the owner's uid.
func addListeningSockets(table, portSuffix string, inodes map[string]string) {
	f, err := os.Open(table)
	if err != nil {
		return
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) > 9 && strings.HasSuffix(fields[1], portSuffix) && fields[3] == stateListen {
			inodes["socket:["+fields[9]+"]"] = fields[7]
		}
	}
}
