package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// machineBlockPattern matches a page's code blocks, and captures the machines on which each block
// runs.
var machineBlockPattern = regexp.MustCompile("(?s)(?:<!-- tested on (new )?([^\n]*?)(?:, with fewer tasks)? -->\n)?```(\\w+)\n(.*?)```\n")

// restoreShellEnv and saveShellEnv make all blocks of a machine behave as if they ran in one shell.
// In that shell, the variables that the page configures for the next login would not be set yet.
const (
	restoreShellEnv = `unset "${!TASKRAFT_@}"; [ ! -e /run/shell ] || source /run/shell` + "\n"
	saveShellEnv    = "export -p > /run/shell\n"
)

// healthCommandPattern matches a single health check, which can fail while a busy host delays the
// masters. The tests wrap it in a retry loop.
var healthCommandPattern = regexp.MustCompile(`(?m)^taskraft cluster health$`)

// TestProductionPage runs every block of docs/operate/production.md on the machines that the page
// specifies. It uses three machines with their own addresses, and checks the resulting cluster.
func TestProductionPage(t *testing.T) {
	t.Parallel()
	page := readProductionPage(t)
	r := newMachineNetwork(t)
	addrs := map[string]string{"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
	must(t, goBuild(t.Context(), "./cmd/taskraft", filepath.Join(r.sharedDir, "next"), "-trimpath", "-ldflags", "-s -w -X main.version=v1.1.0"))
	boot := func(name string) {
		r.boot(t, name, addrs[name]).run(t, "ln -s /run/wire/taskraft taskraft_1.0.0_amd64.deb; ln -s /run/wire/next taskraft_1.1.0_amd64.deb")
	}
	for name := range addrs {
		boot(name)
	}
	for _, block := range machineBlockPattern.FindAllStringSubmatch(page, -1) {
		fresh := block[1] != ""
		machines := strings.Fields(block[2])
		language := block[3]
		text := block[4]
		if len(machines) == 0 {
			t.Errorf("the page does not say where this runs:\n%s", text)
		}
		for _, name := range machines {
			if fresh {
				boot(name)
			}
			if language == "yaml" {
				checkMetricsScrape(t, r.machines[name], text)
				continue
			}
			text = strings.Replace(text, "tasks=1000000", "tasks=1000", 1)
			text = healthCommandPattern.ReplaceAllString(text, "until $0; do sleep 1; done")
			t.Logf("%s\n%s", name, r.machines[name].run(t, restoreShellEnv+text+saveShellEnv))
		}
	}

	n1, n3 := r.machines["n1"], r.machines["n3"]
	members := n1.run(t, "taskraft cluster members")
	if strings.Count(members, "v1.1.0") != 3 {
		t.Errorf("not all masters were upgraded:\n%s", members)
	}
	if settings := n3.run(t, "cat /etc/taskraft/master.yaml"); strings.Contains(settings, "rejoin") || !strings.Contains(settings, "name: n3") {
		t.Errorf("the new machine has the settings\n%s", settings)
	}
	checkBackupRotation(t, n1)
}

func readProductionPage(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs/operate/production.md"))
	must(t, err)
	return string(text)
}

// checkMetricsScrape fetches the metrics of every target in a Prometheus configuration, as
// Prometheus would.
func checkMetricsScrape(t *testing.T, m *machine, settings string) {
	t.Helper()
	var config struct {
		Jobs []struct {
			Scheme string
			TLS    struct {
				CA string `yaml:"ca_file"`
			} `yaml:"tls_config"`
			Authorization struct {
				File string `yaml:"credentials_file"`
			}
			Static []struct{ Targets []string } `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
	}
	must(t, yaml.Unmarshal([]byte(settings), &config))
	job := config.Jobs[0]
	for _, target := range job.Static[0].Targets {
		out := m.run(t, "curl -sS --fail --cacert "+job.TLS.CA+` -H "Authorization: Bearer $(cat `+job.Authorization.File+`)" `+job.Scheme+"://"+target+"/metrics")
		if !strings.Contains(out, "\ntaskraft_raft_serving ") {
			t.Errorf("%s has no metrics of a master:\n%.2000s", target, out)
		}
	}
}

// checkBackupRotation runs the backup service in a directory with forty old backups. The oldest
// must be deleted so that thirty remain, and the new backup must pass verification.
func checkBackupRotation(t *testing.T, m *machine) {
	t.Helper()
	out := m.run(t, `
cd /var/lib/taskraft-backup
rm *
for day in {10..49}; do echo old > 2001-01-${day}T000000Z.backup; done
echo note > README
systemctl start taskraft-backup
ls | grep -c backup
ls | head -n 1
taskraft snapshot verify $(ls *.backup | tail -n 1)
`)
	if !strings.Contains(out, "\n30\n") || !strings.Contains(out, "\n2001-01-21T000000Z.backup\n") {
		t.Errorf("not the newest thirty are left:\n%s", out)
	}
}
