package e2e

import (
	"testing"
)

// TestPackageRPM inspects, installs, upgrades and removes the rpm, using Debian's rpm tool.
func TestPackageRPM(t *testing.T) {
	root := newPackageMachine(t)
	if root.run(t, "command -v rpm || true") == "" {
		const install = "apt-get install -y -qq --no-install-recommends rpm "
		root.runOnline(t, "apt-get update -qq; "+install+"--download-only")
		root.run(t, install+"--no-download")
	}
	root.installFakeSystemd(t)
	const old, next = `"$(ls /mnt/old/dist/*."$(uname -m)".rpm)"`, `"$(ls /mnt/new/dist/*.rpm)"`

	root.expectOutput(t, "rpm --query --package --configfiles "+old, "/etc/taskraft/master.yaml\n/etc/taskraft/worker.yaml")
	root.expectOutput(t, "rpm --query --package --queryformat '[%{FILEMODES:perms} %{FILEUSERNAME}:%{FILEGROUPNAME} %{FILENAMES}\n]' "+old+" | grep -v -e /man1/ -e /usr/lib/systemd/",
		`-rw-r--r-- root:root /etc/taskraft/master.yaml
-rw-r--r-- root:root /etc/taskraft/worker.yaml
-rwxr-xr-x root:root /usr/bin/taskraft
-rw-r--r-- root:root /usr/share/bash-completion/completions/taskraft
-rw-r--r-- root:root /usr/share/doc/taskraft/changelog.gz
-rw-r--r-- root:root /usr/share/fish/vendor_completions.d/taskraft.fish
-rw-r--r-- root:root /usr/share/licenses/taskraft/LICENSE
-rw-r--r-- root:root /usr/share/zsh/site-functions/_taskraft`)

	// Debian's rpm database does not list the installed packages, so dependency checks need
	// --nodeps. --force-debian confirms that rpm is being used on Debian on purpose.
	root.run(t, "rpm --install --nodeps --force-debian "+old)
	if calls := root.takeSystemctlCalls(t); calls != "daemon-reload" {
		t.Errorf("the installation calls systemctl %q", calls)
	}
	root.run(t, "getent passwd taskraft taskraft-worker; echo '# edited' >>/etc/taskraft/master.yaml; mkdir /var/lib/taskraft; touch /var/lib/taskraft/data")

	root.run(t, "rpm --upgrade --nodeps --force-debian "+next)
	if calls := root.takeSystemctlCalls(t); calls != "daemon-reload" {
		t.Errorf("the upgrade calls systemctl %q", calls)
	}
	root.expectOutput(t, "taskraft version | cut -d' ' -f2; tail -qn1 /etc/taskraft/master.yaml /etc/taskraft/master.yaml.rpmnew",
		"v0.0.2\n# edited\n# A line of the next version.")

	root.run(t, "rpm --erase --force-debian taskraft")
	if calls := root.takeSystemctlCalls(t); calls != "--no-reload disable --now "+packagedUnitNames(t)+"\ndaemon-reload" {
		t.Errorf("the removal calls systemctl %q", calls)
	}
	root.expectOutput(t, "ls /var/lib/taskraft; tail -n1 /etc/taskraft/master.yaml.rpmsave", "data\n# edited")
}
