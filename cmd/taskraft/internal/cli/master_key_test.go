package cli

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestKeyCommands(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	cert := filepath.Join(dir, "curl.pem")
	run(t, "key", "new", key).wantCode(t, exit.OK, "has cluster key ")
	run(t, "key", "new", key).wantCode(t, exit.Conflict, "exists", "would lose it")
	run(t, "key", "new").wantCode(t, exit.Usage, "missing")
	run(t, "key", "new", filepath.Join(dir, "none", "k")).wantCode(t, exit.Data, "write the key")
	run(t, "key", "ca").wantCode(t, exit.Usage, "no cluster key is configured", "TASKRAFT_CLUSTER_KEY_FILE")
	run(t, "key", "cert", cert, "--cluster-key-file", key, "--for", "1h").wantCode(t, exit.OK)

	sealing := filepath.Join(dir, "sealing.json")
	run(t, "key", "sealing", sealing, "--rotate").wantCode(t, exit.Data, "no such file")
	run(t, "key", "sealing", sealing).wantCode(t, exit.OK)
	run(t, "key", "sealing", sealing).wantCode(t, exit.Conflict, "exists", "--rotate")
	run(t, "key", "sealing", sealing, "--rotate").wantCode(t, exit.OK)

	ca := runIn(t, []string{"TASKRAFT_CLUSTER_KEY_FILE=" + key}, "", "key", "ca")
	ca.wantCode(t, exit.OK)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca.out)) {
		t.Fatalf("key ca printed no certificate:\n%s", ca.out)
	}
	pair, err := tls.LoadX509KeyPair(cert, cert)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		t.Errorf("the CA does not stand for the certificate: %v", err)
	}
}

func TestUnusableKeyFileIsRejected(t *testing.T) {
	open := writeTempFile(t, "open.key", "tkkey1_")
	if err := os.Chmod(open, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ file, want string }{
		{writeTempFile(t, "cut.key", "tkkey1_abc"), "it is truncated or corrupted"},
		{writeTempFile(t, "token.key", "tktok1_abc"), "not a cluster key"},
		{writeTempFile(t, "empty.key", "\n"), "it contains no cluster key"},
		{open, "all users can read the key"},
		{t.TempDir(), "is a directory"},
		{filepath.Join(t.TempDir(), "none"), "no such file"},
	} {
		run(t, "master", "--name", "n1", "--data-dir", t.TempDir(), "--peers", "n1=127.0.0.1:7401", "--cluster-key-file", c.file).wantCode(t, exit.Usage, c.want)
		run(t, "key", "ca", "--cluster-key-file", c.file).wantCode(t, exit.Usage, c.want)
	}
}

// Without address flags, a master listens on the address that --peers lists for it. Here that
// address does not belong to this machine, so the bind fails.
func TestMasterListensOnItsPeersAddress(t *testing.T) {
	key := filepath.Join(t.TempDir(), "cluster.key")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	run(t, "master", "--name", "n1", "--data-dir", t.TempDir(), "--cluster-key-file", key,
		"--peers", "n1=192.0.2.1:7401,n2=192.0.2.2:7401,n3=192.0.2.3:7401").wantCode(t, exit.Bind, "192.0.2.1:74")
}
