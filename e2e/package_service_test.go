package e2e

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// unitSettings maps the keys of a systemd unit file to their values.
type unitSettings map[string]string

func parseUnit(text string) unitSettings {
	u := unitSettings{}
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			u[key] = value
		}
	}
	return u
}

// unitProcess is the running command of an installed unit, which the test has started in place of
// systemd.
type unitProcess struct {
	*localcluster.Process
	notifySocket *net.UnixConn
}

// startUnit runs a unit's command as the unit's user, in its state directory. wrapper is an
// optional prefix for the command, such as strace.
func (m *packageMachine) startUnit(t *testing.T, name, wrapper string) *unitProcess {
	t.Helper()
	u := parseUnit(m.run(t, "cat /usr/lib/systemd/system/"+name+".service"))
	socket := filepath.Join(m.releasesDir, name+".notify")
	notifySocket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	must(t, err)
	must(t, os.Chmod(socket, 0o777))
	m.run(t, "install -d -o "+u["User"]+" -g "+u["Group"]+" -m "+u["StateDirectoryMode"]+" /var/lib/"+u["StateDirectory"])
	t.Cleanup(func() {
		_ = notifySocket.Close()
		_ = os.Remove(socket)
	})
	p := m.startBackground(t, name, "cd /var/lib/"+u["StateDirectory"]+"; umask "+u["UMask"]+"; NOTIFY_SOCKET=/mnt/"+name+".notify exec setpriv --reuid="+
		u["User"]+" --regid="+u["Group"]+" --clear-groups --no-new-privs --bounding-set=-all "+wrapper+u["ExecStart"])
	return &unitProcess{p, notifySocket}
}

// expectNotification waits for the process's next sd_notify message, which must equal state.
func (s *unitProcess) expectNotification(t *testing.T, state string) {
	t.Helper()
	must(t, s.notifySocket.SetReadDeadline(time.Now().Add(commandTimeout)))
	b := make([]byte, 1000)
	n, err := s.notifySocket.Read(b)
	if err != nil || string(b[:n]) != state {
		t.Fatalf("%s tells systemd %q (%v), want %s", s.Name(), b[:n], err, state)
	}
}
