package e2e

import (
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// unpackImage exports the released image of this machine's architecture to /mnt/image.
func unpackImage(t *testing.T, root *packageMachine) {
	t.Helper()
	archive := filepath.Join(root.releasesDir, "old", "dist", "taskraft_0.0.1_image_"+runtime.GOARCH+".tar")
	runCrane(t, "", "validate", "--tarball", archive)
	files := filepath.Join(t.TempDir(), "files.tar")
	runCrane(t, archive, "export", "-", files)
	dir := filepath.Join(root.releasesDir, "image")
	must(t, os.Mkdir(dir, 0o755))
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	runInDir(t, dir, os.Environ(), "tar", "--extract", "--same-owner", "--preserve-permissions", "--file", files)
}

// runCrane runs the image tool crane. If input is not empty, it names the file for standard input.
func runCrane(t *testing.T, input string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"tool", "crane"}, args...)...)
	cmd.Dir = filepath.Join(repoRoot, "tools", "release")
	if input != "" {
		f, err := os.Open(input)
		must(t, err)
		defer f.Close()
		cmd.Stdin = f
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("crane %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// TestPackageImage checks that the image contains the files that the binary needs, and that the
// image's user can run the binary.
func TestPackageImage(t *testing.T) {
	root := newPackageMachine(t)
	unpackImage(t, root)
	root.expectOutput(t, "cd /mnt/image; find . -type f | sort; stat -c '%u %a %n' tmp var/lib/taskraft",
		"./etc/group\n./etc/passwd\n./etc/ssl/certs/ca-certificates.crt\n./usr/bin/taskraft\n0 1777 tmp\n65532 700 var/lib/taskraft")
	root.expectOutput(t, "chroot --userspec=65532:65532 /mnt/image /usr/bin/taskraft version | cut -d' ' -f2", "v0.0.1")
	if list := root.run(t, "cat /mnt/image/etc/ssl/certs/ca-certificates.crt"); !x509.NewCertPool().AppendCertsFromPEM([]byte(list)) || strings.Count(list, "BEGIN") < 50 {
		t.Errorf("the image has no list of public CAs:\n%.1000s", list)
	}

	// The archive for registries must contain both architectures under the image's name.
	root.run(t, "mkdir /tmp/oci; tar -C /tmp/oci -xf /mnt/old/dist/taskraft_0.0.1_image.tar")
	out := root.run(t, "cd /tmp/oci; cat index.json; cat blobs/sha256/$(grep -o 'sha256:[0-9a-f]*' index.json | cut -d: -f2)")
	for _, want := range []string{"docker.io/library/taskraft:0.0.1", `"architecture":"amd64"`, `"architecture":"arm64"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the archive for registries lacks %s:\n%s", want, out)
		}
	}
}
