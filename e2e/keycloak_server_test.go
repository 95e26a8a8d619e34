package e2e

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// keycloakServer is a real Keycloak process on loopback, with the realm in
// testdata/keycloak-realm.json.
type keycloakServer struct {
	*localcluster.Process
	url, caFile, adminPassword string
	client                     *http.Client
}

// requireKeycloak returns Keycloak's installation directory, or skips the test if it is not
// installed.
func requireKeycloak(t *testing.T) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(filepath.Join(repoRoot, ".tools", "keycloak"))
	if err != nil {
		t.Skip("needs Keycloak: scripts/install-tools.sh keycloak")
	}
	return dir
}

// startKeycloak starts Keycloak with the TLS certificate of a test server, and waits until it serves the realm.
func startKeycloak(t *testing.T, certSource *httptest.Server, redirectURL, clientSecret string) *keycloakServer {
	t.Helper()
	home := t.TempDir()
	must(t, os.Symlink(filepath.Join(requireKeycloak(t), "lib"), filepath.Join(home, "lib")))
	write := func(name string, content []byte) string {
		file := filepath.Join(home, name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		must(t, os.WriteFile(file, content, 0o600))
		return file
	}
	key, err := x509.MarshalPKCS8PrivateKey(certSource.TLS.Certificates[0].PrivateKey)
	must(t, err)
	address, err := localcluster.FreeAddress()
	must(t, err)
	host, port, _ := strings.Cut(address, ":")
	k := &keycloakServer{url: "https://" + address, adminPassword: rand.Text(), client: certSource.Client()}
	k.caFile = write("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certSource.Certificate().Raw}))
	write("data/import/shop-realm.json", []byte(mustReadFile(t, "testdata/keycloak-realm.json")))

	// Run java directly. Unlike kc.sh, that keeps the data out of the installation directory, and
	// leaves no child process behind after a kill.
	k.Process, err = localcluster.Start(localcluster.Spec{
		Name: "keycloak", Path: "java", Log: filepath.Join(home, "log"),
		Args: []string{
			"-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dkc.home.dir=" + home,
			"-Djava.util.logging.manager=org.jboss.logmanager.LogManager",
			"-Djava.util.concurrent.ForkJoinPool.common.threadFactory=io.quarkus.bootstrap.forkjoin.QuarkusForkJoinWorkerThreadFactory",
			"-jar", filepath.Join(home, "lib", "quarkus-run.jar"), "start", "--optimized", "--import-realm", "--cache", "local",
			"--http-host", host, "--https-port", port, "--hostname", k.url, "--https-certificate-file", k.caFile,
			"--https-certificate-key-file", write("key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
		},
		Env: []string{
			"KC_BOOTSTRAP_ADMIN_USERNAME=admin", "KC_BOOTSTRAP_ADMIN_PASSWORD=" + k.adminPassword,
			"REDIRECT_URL=" + redirectURL, "CLIENT_SECRET=" + clientSecret,
		},
	})
	must(t, err)
	t.Cleanup(func() {
		must(t, k.Kill())
		if t.Failed() {
			t.Log(k.LogTail(4 << 10))
		}
	})
	must(t, localcluster.Poll(withTimeout(t, 10*time.Minute), time.Second, "Keycloak serves the realm", func() bool {
		if !k.Running() {
			t.Fatal("Keycloak has exited:", k.Exit())
		}
		resp, err := k.client.Get(k.url + "/realms/shop")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}))
	return k
}

// rotateKey adds a signing key with a higher priority, which the realm uses for all later tokens.
func (k *keycloakServer) rotateKey(t *testing.T) {
	t.Helper()
	login, err := k.client.PostForm(k.url+"/realms/master/protocol/openid-connect/token",
		url.Values{"grant_type": {"password"}, "client_id": {"admin-cli"}, "username": {"admin"}, "password": {k.adminPassword}})
	must(t, err)
	defer login.Body.Close()
	var token struct {
		Access string `json:"access_token"`
	}
	must(t, json.NewDecoder(login.Body).Decode(&token))
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, k.url+"/admin/realms/shop/components", strings.NewReader(
		`{"name": "next", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["200"]}}`))
	must(t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + token.Access}, "Content-Type": {"application/json"}}
	resp, err := k.client.Do(req)
	must(t, err)
	must(t, resp.Body.Close())
	if resp.StatusCode != http.StatusCreated {
		t.Fatal("add a key to the realm:", resp.Status)
	}
}
