package mastercmd

import (
	"strings"
	"testing"
)

func TestUnitSandboxMakesDirectoriesUnwritable(t *testing.T) {
	unit := parseProperties(`ExecStart={ path=/usr/bin/taskraft ; argv[]=/usr/bin/taskraft master --config /etc/taskraft/master.yaml ; pid=0 }
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
StateDirectory=taskraft
ReadWritePaths=-/srv/fast "/srv/two words" /run/user/7
`)
	for dir, want := range map[string]string{
		"/var/lib/taskraft": "", "/var/lib/taskraft/n1": "", "/srv/fast/n1": "", "/srv/two words": "",
		"/var/lib/taskraft2": "ProtectSystem", "/srv/faster": "ProtectSystem", "/run/user/7/n1": "ProtectHome", "/var/tmp/n1": "PrivateTmp",
	} {
		cause, _ := unit.explainUnwritable(t.Context(), realPath(dir))
		if got, _, _ := strings.Cut(cause, "="); got != want {
			t.Errorf("%s: got %q, want %q", dir, cause, want)
		}
	}
	if !unit.usesFile("/etc/taskraft/./master.yaml") || unit.usesFile("/etc/taskraft/other.yaml") {
		t.Error("the unit's configuration file is not recognized")
	}
}
