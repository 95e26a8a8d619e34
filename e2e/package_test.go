package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"
)

// packageFile is an entry in the contents of deploy/package/nfpm.yaml.
type packageFile struct {
	Src, Dst, Type string
	FileInfo       struct{ Mode, Owner, Group any } `yaml:"file_info"`
}

// TestPackageContents checks that the packages' contents are consistent. Each file must exist, have
// an explicit mode and belong to root. The units must start the installed binary with a valid
// configuration.
func TestPackageContents(t *testing.T) {
	var spec struct {
		Contents []packageFile
		Scripts  map[string]string
	}
	must(t, yaml.Unmarshal([]byte(readRepoFile(t, "deploy/package/nfpm.yaml")), &spec))
	files := map[string]packageFile{}
	for _, f := range spec.Contents {
		files[f.Dst] = f
		if !strings.HasPrefix(f.Src, "${STAGE}/") {
			found, err := filepath.Glob(filepath.Join(repoRoot, f.Src))
			if err != nil || len(found) == 0 {
				t.Errorf("there is no %s (%v)", f.Src, err)
			}
		}
		if f.FileInfo.Mode == nil || f.FileInfo.Owner != nil || f.FileInfo.Group != nil {
			t.Errorf("%s has mode %v and belongs to %v:%v, want a mode, and root as the owner", f.Dst, f.FileInfo.Mode, f.FileInfo.Owner, f.FileInfo.Group)
		}
	}
	program, err := filepath.Abs(binary)
	must(t, err)
	for name, secret := range map[string]string{"master": "cluster_key_file: /etc/taskraft/cluster.key", "worker": "token_file: /etc/taskraft/worker.token"} {
		u := parseUnit(readRepoFile(t, "deploy/systemd/taskraft-"+name+".service"))
		command := strings.Fields(u["ExecStart"])
		if files[command[0]].Src != "${STAGE}/taskraft" {
			t.Errorf("the unit of the %s starts %s, which is not in the packages", name, command[0])
		}
		config := files[command[len(command)-1]]
		if config.Type != "config|noreplace" {
			t.Errorf("the configuration of the %s is of type %q: an upgrade would replace what was edited", name, config.Type)
		}
		runInDir(t, repoRoot, os.Environ(), program, "config", "validate", config.Src)
		if text := readRepoFile(t, config.Src); !strings.Contains(text, "\n"+secret+"\n") ||
			(name == "master" && !strings.Contains(text, "\n  data_dir: /var/lib/"+u["StateDirectory"]+"\n")) {
			t.Errorf("the %s has no key or token, or its data are not where its unit lets it write:\n%s", name, text)
		}
	}
}

// TestPackageScripts runs the package scripts with the arguments that dpkg and rpm pass for an
// installation, an upgrade and a removal. The scripts must never start a service, and may stop
// services only on removal.
func TestPackageScripts(t *testing.T) {
	const (
		users = `groupadd --system taskraft
useradd --system --gid taskraft --home-dir /var/lib/taskraft --no-create-home --shell /usr/sbin/nologin taskraft
groupadd --system taskraft-worker
useradd --system --gid taskraft-worker --home-dir /var/lib/taskraft-worker --no-create-home --shell /usr/sbin/nologin taskraft-worker
`
		reload = "systemctl daemon-reload\n"
	)
	stop := "systemctl --no-reload disable --now " + packagedUnitNames(t) + "\n"
	for _, tt := range []struct {
		name, script string
		args         []string
		usersExist   bool
		want         string
	}{
		{"deb installed", "postinstall", []string{"configure", ""}, false, users + reload},
		{"deb upgraded", "postinstall", []string{"configure", "1.0.0"}, true, reload},
		{"rpm installed", "postinstall", []string{"1"}, false, users + reload},
		{"rpm upgraded", "postinstall", []string{"2"}, true, reload},
		{"deb removed", "preremove", []string{"remove"}, true, stop},
		{"deb replaced", "preremove", []string{"upgrade", "1.0.1"}, true, ""},
		{"rpm removed", "preremove", []string{"0"}, true, stop},
		{"rpm replaced", "preremove", []string{"1"}, true, ""},
		{"deb gone", "postremove", []string{"remove"}, true, reload},
		{"deb purged", "postremove", []string{"purge"}, true, reload},
		{"rpm gone", "postremove", []string{"0"}, true, reload},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.Chmod(filepath.Dir(dir), 0o755)) // the script may run as the user nobody (see below)
			must(t, os.Chmod(dir, 0o777))
			getentBody := "exit 2"
			if tt.usersExist {
				getentBody = "exit 0"
			}
			for _, name := range []string{"systemctl", "groupadd", "useradd", "getent"} {
				code := `echo "${0##*/} $*" >>"${0%/*}/calls"`
				if name == "getent" {
					code = getentBody
				}
				program := filepath.Join(dir, name)
				must(t, os.WriteFile(program, []byte("#!/bin/sh\n"+code+"\n"), 0o600))
				must(t, os.Chmod(program, 0o755))
			}
			for name := range strings.FieldsSeq(packagedUnitNames(t)) {
				must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
			}
			// Redirect the directory whose existence tells the scripts that systemd is running.
			// PATH contains only the fake programs.
			script := strings.NewReplacer("/run/systemd/system", dir, "/usr/lib/systemd/system", dir).
				Replace(readRepoFile(t, "deploy/package/"+tt.script+".sh"))
			cmd := exec.CommandContext(t.Context(), "/bin/sh", slices.Concat([]string{"-c", script, "sh"}, tt.args)...)
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir}
			if os.Geteuid() == 0 { // drop root, so that a faulty script cannot change this machine
				cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
			}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			calls, err := os.ReadFile(filepath.Join(dir, "calls"))
			if err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
			if string(calls) != tt.want {
				t.Errorf("calls\n%swant\n%s", calls, tt.want)
			}
		})
	}
}

// packagedUnitNames returns the names of all systemd units in the packages, separated by spaces.
func packagedUnitNames(t *testing.T) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(repoRoot, "deploy/systemd/taskraft-*"))
	must(t, err)
	for i, name := range found {
		found[i] = filepath.Base(name)
	}
	return strings.Join(found, " ")
}

// readRepoFile returns the contents of a file whose name is relative to the repository's root.
func readRepoFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, name))
	must(t, err)
	return string(text)
}
