package e2e

import (
	"bufio"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestStartedByAPlatform starts masters as a StatefulSet does, one after the other. Each has a
// volume that belongs to a group and already contains lost+found, and is probed with a load
// balancer's most basic health check. A restarted master finds its volume's permissions reset.
func TestStartedByAPlatform(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp(scratchDir, "platform-")
	must(t, err)
	c, err := localcluster.NewCluster(binary, dir, 3)
	must(t, err)
	t.Cleanup(func() {
		must(t, c.Close())
		if t.Failed() {
			t.Log(c.Logs())
		}
	})
	for i, m := range c.Masters() {
		volume := filepath.Join(dir, m.Name)
		must(t, os.MkdirAll(filepath.Join(volume, "lost+found"), 0o700))
		applyFSGroup(t, volume)
		must(t, m.Start())
		awaitProbeStatus(t, m, "/livez", "200")
		if i == 0 {
			awaitProbeStatus(t, m, "/readyz", "503") // the other masters have not started yet
		}
	}
	_, err = c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	for _, m := range c.Masters() {
		awaitProbeStatus(t, m, "/readyz", "200")
	}
	last := c.Masters()[2]
	must(t, last.Stop())
	applyFSGroup(t, filepath.Join(dir, last.Name))
	must(t, last.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), last))
	awaitProbeStatus(t, last, "/readyz", "200")
}

// applyFSGroup sets the group and the permissions that Kubernetes' fsGroup gives a volume.
func applyFSGroup(t *testing.T, volume string) {
	t.Helper()
	if os.Geteuid() == 0 {
		must(t, os.Chown(volume, -1, 1000))
	}
	must(t, os.Chmod(volume, 0o775|os.ModeSetgid))
}

// awaitProbeStatus waits until a master responds with status to an HTTP/1.0 request without a Host
// header.
func awaitProbeStatus(t *testing.T, m *localcluster.Master, path, status string) {
	t.Helper()
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, m.Name+" answers "+path+" with "+status, func() bool {
		conn, err := net.Dial("tcp", m.HTTP)
		if err != nil {
			return false
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET "+path+" HTTP/1.0\r\n\r\n"); err != nil {
			return false
		}
		line, err := bufio.NewReader(conn).ReadString('\n')
		return err == nil && strings.Contains(line, " "+status+" ")
	}))
}
