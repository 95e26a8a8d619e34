package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// soloMaster is a real single-node cluster that runs in this process.
type soloMaster struct {
	grpc, raft, http string
	log              syncBuffer
}

// startSoloMaster starts a soloMaster, and returns once it is the leader.
func startSoloMaster(t *testing.T, args ...string) *soloMaster {
	t.Helper()
	ports, err := localcluster.FreePorts(3)
	if err != nil {
		t.Fatal(err)
	}
	at := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	m := &soloMaster{grpc: at(0), raft: at(1), http: at(2)}
	ctx, stop := context.WithCancel(context.Background())
	code := make(chan int, 1)
	dir := filepath.Join(t.TempDir(), "data")
	go func() {
		code <- Run(ctx, append([]string{
			"master", "--name", "n1", "--data-dir", dir, "--peers", "n1=" + m.raft,
			"--grpc-addr", m.grpc, "--raft-addr", m.raft, "--http-addr", m.http,
		}, args...), app.IO{Out: &m.log, Err: &m.log}, "v0-test")
	}()
	t.Cleanup(func() {
		stop()
		if c := <-code; c != exit.OK {
			t.Errorf("the master ended with %d:\n%s", c, m.log.String())
		}
	})
	waitCtx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := localcluster.Poll(waitCtx, 20*time.Millisecond, "a leader", func() bool {
		return strings.Contains(m.log.String(), "self=true")
	}); err != nil {
		t.Fatalf("%v:\n%s", err, m.log.String())
	}
	return m
}

func TestCustomTLSCertificate(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	cert := filepath.Join(dir, "web.pem")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	run(t, "key", "cert", cert, "--cluster-key-file", key, "--for", "1h").wantCode(t, exit.OK) // any certificate and key will do
	m := startSoloMaster(t, "--cluster-key-file", key, "--tls-cert", cert, "--tls-key", cert)

	conn, err := tls.Dial("tcp", m.http, &tls.Config{InsecureSkipVerify: true, ServerName: "tasks.example"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != "taskraft key cert" {
		t.Errorf("a browser is shown the certificate of %q", got)
	}
	env := []string{"TASKRAFT_CLUSTER_KEY_FILE=" + key, "TASKRAFT_MASTERS=" + m.grpc}
	if r := runIn(t, env, "", "cluster", "status"); r.code != exit.OK || !strings.Contains(r.out, "CERT_EXPIRING") {
		t.Errorf("status ends with %d, and has no alarm:\n%s%s", r.code, r.out, r.errOut)
	}
	if r := runIn(t, env, "", "cluster", "health"); r.code != exit.Error || !strings.Contains(r.out, "n1 has a TLS certificate that has expired or expires soon") {
		t.Errorf("health ends with %d:\n%s", r.code, r.out)
	}
	if r := runIn(t, env, "", "api", "GET", "/metrics"); !strings.Contains(r.out, `taskraft_alarm{alarm="cert_expiring"} 1`) || !strings.Contains(r.out, `taskraft_alarm{alarm="cert_broken"} 0`) {
		t.Errorf("the metrics have no alarm:\n%s%s", r.out, r.errOut)
	}
}

func TestMasterRejectsUnusableCertificates(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	one := filepath.Join(dir, "one.pem")
	other := filepath.Join(dir, "other.pem")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	for _, file := range []string{one, other} {
		run(t, "key", "cert", file, "--cluster-key-file", key).wantCode(t, exit.OK)
	}
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--cluster-key-file", key, "--tls-cert", one, "--tls-key", other}, "private key does not match public key"},
		{[]string{"--cluster-key-file", key, "--tls-cert", one, "--tls-key", key}, "failed to find any PEM data"},
		{[]string{"--cluster-key-file", key, "--tls-cert", one}, "TASKRAFT_TLS_KEY): missing, and --tls-cert is given"},
		{[]string{"--cluster-key-file", key, "--tls-key", one}, "TASKRAFT_TLS_CERT): missing, and --tls-key is given"},
		{[]string{"--tls-cert", one, "--tls-key", one}, "TLS requires a cluster key"},
	} {
		run(t, validMasterArgs(t, c.args...)...).wantCode(t, exit.Usage, c.want)
	}
}

// Without a cluster key, each port serves the master's owner, and tells any other user who the owner is.
func TestSameUserRejectsOtherUsers(t *testing.T) {
	owner, err := localuser.Self()
	if err != nil {
		t.Skip(err)
	}
	m := startSoloMaster(t)
	runIn(t, []string{"TASKRAFT_MASTERS=" + m.grpc}, "", "queue", "list").wantCode(t, exit.OK)

	dial := func(ctx context.Context, _, addr string) (c net.Conn, err error) {
		err = localcluster.RunAsUser(54321, func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
			return err
		})
		return c, err
	}
	if c, err := dial(t.Context(), "tcp", m.http); errors.Is(err, os.ErrPermission) {
		t.Skip("only root can play another user")
	} else if err == nil {
		c.Close()
	}
	for _, c := range []struct {
		path  string
		as    *http.Client
		want  int
		whose string
	}{
		{"/livez", http.DefaultClient, http.StatusOK, `"live":true`},
		{"/livez", &http.Client{Transport: &http.Transport{DialContext: dial}}, http.StatusForbidden, owner.RejectionText()},
		{"/v1/queues", &http.Client{Transport: &http.Transport{DialContext: dial}}, http.StatusForbidden, `"reason":"OTHER_USER"`},
	} {
		resp, err := c.as.Get("http://" + m.http + c.path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != c.want || !strings.Contains(string(body), c.whose) {
			t.Errorf("GET %s: %d, %v, want %d and %q in:\n%s", c.path, resp.StatusCode, err, c.want, c.whose, body)
		}
	}
	conn, err := grpc.NewClient("passthrough:///"+m.grpc, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for name, call := range map[string]func() error{
		"a status": func() error {
			_, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(t.Context(), &taskraftv1.GetStatusRequest{})
			return err
		},
		"a health check": func() error {
			_, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
			return err
		},
	} {
		err := call()
		if status.Code(err) != codes.Unauthenticated || status.Convert(err).Message() != owner.RejectionText() || leaderconn.Reason(err) != reason.OtherUser {
			t.Errorf("%s: %v", name, err)
		}
		if f := exit.Classify(err); f.Code != exit.NotTrusted || !strings.Contains(f.Try, "--same-user") {
			t.Errorf("%s ends a command with %d, try: %s", name, f.Code, f.Try)
		}
	}
}

func TestSameUserIsRejectedWithKeyOrRemoteClients(t *testing.T) {
	key := filepath.Join(t.TempDir(), "cluster.key")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	run(t, validMasterArgs(t, "--same-user", "--cluster-key-file", key)...).wantCode(t, exit.Usage, "--same-user", "authenticates clients by key or token")
	run(t, append(masterArgsWith(t, "--http-addr", "0.0.0.0:7402"), "--same-user", "--insecure")...).wantCode(t, exit.Usage, "cannot identify the users of clients on other machines")
}

// The audit log records the creation of a token and its caller as JSON, even after the file has
// been renamed.
func TestAuditLog(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	path := filepath.Join(dir, "audit.log")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	m := startSoloMaster(t, "--cluster-key-file", key, "--audit-log", path)
	await := func(name string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := localcluster.Poll(ctx, time.Millisecond, "the audit log has the call", func() bool {
			text, _ := os.ReadFile(path)
			return strings.Contains(string(text), `"node":"n1","method":"/taskraft.v1.TokenService/CreateToken","by":"cluster key"`) &&
				strings.Contains(string(text), `"name":"`+name+`"`)
		}); err != nil {
			t.Error(err)
		}
	}
	env := []string{"TASKRAFT_CLUSTER_KEY_FILE=" + key, "TASKRAFT_MASTERS=" + m.grpc}
	runIn(t, env, "", "token", "create", "ada", "--may", "watch").wantCode(t, exit.OK)
	await("ada")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	runIn(t, env, "", "token", "create", "ci", "--may", "watch").wantCode(t, exit.OK)
	await("ci")
	if strings.Contains(m.log.String(), "call carried out") {
		t.Errorf("the master's log has it, too:\n%s", m.log.String())
	}
	run(t, validMasterArgs(t, "--audit-log", filepath.Join(dir, "none", "audit.log"))...).wantCode(t, exit.Data, "--audit-log", "no such file")
}
