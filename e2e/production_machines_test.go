package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// commandTimeout is a generous limit for commands that take a few seconds at most on an idle
// machine.
const commandTimeout = 5 * time.Minute

// machine is a simulated host, built from Linux namespaces, with its own host name, address,
// processes and files. It runs the programs that are installed on the real host. See
// testdata/machine.
type machine struct {
	name, addr string
	init       *exec.Cmd
	initStdin  io.Closer // closing it stops the machine immediately
}

// machineNetwork is an isolated network of machines, 10.0.0.0/24.
type machineNetwork struct {
	bridgeNamespace *os.File // the network namespace that contains the bridge
	sharedDir       string   // mounted at /run/wire on every machine, and contains the binary under test
	machines        map[string]*machine
	vethCount       int
}

// newMachineNetwork creates an empty network. It skips the test if it cannot create namespaces.
func newMachineNetwork(t *testing.T) *machineNetwork {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("machines with users of their own need root")
	}
	bridgeNamespace, err := localcluster.NewNetwork()
	if err != nil {
		t.Skipf("no network namespaces here: %v", err)
	}
	t.Cleanup(func() { must(t, bridgeNamespace.Close()) })
	r := &machineNetwork{bridgeNamespace: bridgeNamespace, sharedDir: t.TempDir(), machines: make(map[string]*machine)}
	program, err := os.ReadFile(binary)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(r.sharedDir, "taskraft"), program, 0o755))
	if err := r.runIP("link add br0 type bridge", "link set br0 up"); err != nil {
		t.Skipf("no bridge for a network of machines here: %v", err)
	}
	return r
}

// boot starts a new machine. If a machine with this name exists, it is powered off first.
func (n *machineNetwork) boot(t *testing.T, name, addr string) *machine {
	t.Helper()
	if old := n.machines[name]; old != nil {
		old.powerOff()
	}
	repository, err := filepath.Abs(repoRoot)
	must(t, err)
	m := &machine{name: name, addr: addr, init: exec.Command(filepath.Join(repository, "e2e/testdata/machine/init"), name, n.sharedDir, repository)}
	m.init.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
	}
	var stderr bytes.Buffer
	m.init.Stderr = &stderr
	m.initStdin, err = m.init.StdinPipe()
	must(t, err)
	out, err := m.init.StdoutPipe()
	must(t, err)
	if err := m.init.Start(); err != nil {
		t.Skipf("no namespaces for a machine here: %v", err)
	}
	t.Cleanup(m.powerOff)
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		m.powerOff()
		t.Skipf("no file system for a machine here: %q, %v: %s", line, err, &stderr)
	}
	n.machines[name] = m
	n.vethCount++
	port := "port" + strconv.Itoa(n.vethCount)
	must(t, n.runIP(fmt.Sprintf("link add %s type veth peer name eth0 netns %d", port, m.init.Process.Pid),
		"link set "+port+" master br0", "link set "+port+" up"))
	m.run(t, fmt.Sprintf("ip link set lo up; ip addr add %s/24 dev eth0; ip link set eth0 up", addr))
	return m
}

// powerOff stops a machine and all its processes.
func (m *machine) powerOff() {
	_ = m.initStdin.Close() // the test's cleanup may close it a second time
	_ = m.init.Wait()
}

// run runs commands as root in a new login shell on the machine, and returns their combined output.
// It fails the test if a command fails.
func (m *machine) run(t *testing.T, commands string) string {
	t.Helper()
	const login = `
if [ -d /run/wire/$ADDRESS ]; then cp -a /run/wire/$ADDRESS/. /; rm -r /run/wire/$ADDRESS; fi
cd; set -euxo pipefail
`
	out, err := m.shellCommand(t, login+commands).CombinedOutput()
	if err != nil {
		t.Fatalf("on %s: %v\n%s\n%s", m.name, err, out, m.tailLogs(t))
	}
	return string(out)
}

// nsenterArgs returns the arguments with which nsenter starts a shell on the machine. /run/bash
// exists only on machines, so if entering the namespaces goes wrong, the command fails instead of
// running on the real host.
func (m *machine) nsenterArgs(args ...string) []string {
	return append([]string{
		"--target", strconv.Itoa(m.init.Process.Pid), "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd", "/run/bash",
	}, args...)
}

// shellCommand returns a command that runs a new login shell on the machine, with commands as its
// input.
func (m *machine) shellCommand(t *testing.T, commands string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(withTimeout(t, commandTimeout), "nsenter", m.nsenterArgs("--login")...)
	cmd.Env = []string{"HOME=/root", "TERM=dumb", "ADDRESS=" + m.addr}
	cmd.Stdin = strings.NewReader(commands)
	cmd.WaitDelay = time.Second // the shell's background processes exit with the machine
	return cmd
}

// tailLogs returns the last lines of the logs of the machine's services.
func (m *machine) tailLogs(t *testing.T) string {
	t.Helper()
	out, err := m.shellCommand(t, "tail -n 30 /var/log/taskraft-*.log 2> /dev/null || true").CombinedOutput()
	if err != nil {
		return err.Error()
	}
	return string(out)
}

// runIP runs ip(8) commands in the bridge's network namespace.
func (n *machineNetwork) runIP(lines ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := localcluster.RunInNetwork(n.bridgeNamespace, cmd.Run); err != nil {
		return fmt.Errorf("ip: %w\n%s", err, &out)
	}
	return nil
}
