package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestPrecedenceOfCredentials(t *testing.T) {
	type env = map[string]string
	for _, tt := range []struct {
		name  string
		flags relaySettings
		env   env
		want  [3]string // the token, the token file and the cluster key file
	}{
		{"token", relaySettings{}, env{"TASKRAFT_TOKEN": "t"}, [3]string{"t", "", ""}},
		{"flag over token", relaySettings{keyFile: "k"}, env{"TASKRAFT_TOKEN": "t"}, [3]string{"", "", "k"}},
		{"flag over its variable", relaySettings{tokenFile: "a"}, env{"TASKRAFT_TOKEN_FILE": "b"}, [3]string{"", "a", ""}},
	} {
		cfg, err := tt.flags.clientConfig(tt.env)
		if got := [3]string{cfg.Token, cfg.TokenFile, cfg.ClusterKeyFile}; err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v, want %q", tt.name, got, err, tt.want)
		}
	}
}

// scriptedMasters answers the checks with its errors in turn, and then repeats the last one.
type scriptedMasters struct{ errs []error }

func (m *scriptedMasters) next() error {
	err := m.errs[0]
	if len(m.errs) > 1 {
		m.errs = m.errs[1:]
	}
	return err
}

func (m *scriptedMasters) ForgetRequests(context.Context, ...string) (time.Time, error) {
	return time.Time{}, m.next()
}

func (m *scriptedMasters) Members(context.Context) ([]*taskraftv1.Member, error) {
	return nil, m.next()
}

func TestOnlyLastingRejectionsStopTheRelay(t *testing.T) {
	for _, tt := range []struct {
		name     string
		errs     []error
		runsFor  time.Duration
		wantsErr bool
	}{
		{"rejected at the start", []error{client.ErrNotTrusted}, 0, true},
		{"cluster down", []error{client.ErrNoLeader}, time.Hour, false},
		{"token replaced late", []error{nil, client.ErrNotTrusted, client.ErrNotTrusted, nil}, time.Hour, false},
		{"token revoked", []error{nil, client.ErrNotTrusted}, 70 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := watchCredentials(timeoutContext(t, time.Hour), &scriptedMasters{tt.errs})
			if (err != nil) != tt.wantsErr || time.Since(start) != tt.runsFor {
				t.Errorf("%s: got %v after %v", tt.name, err, time.Since(start))
			}
		})
	}
}

// The outbox is empty, so only the relay's own check can notice its credentials.
func TestRelayExitsWithoutUsableCredentials(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "cluster.key")
	must(t, os.WriteFile(keyFile, []byte(trust.NewKey()), 0o600))
	c, _ := startClusterWithKey(t, keyFile)
	masters := strings.Join(c.Addrs(), ",")
	cli := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), c.Binary(), append(args, "--masters", masters, "--cluster-key-file", keyFile)...).CombinedOutput()
		if err != nil {
			t.Fatalf("taskraft %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return regexp.MustCompile(`tktok1_\w+`).FindString(string(out))
	}
	database := databases["sqlite"](t)
	connect(t, database)
	for _, tt := range []struct {
		name, token string
		want        error
	}{
		{"no token", "", client.ErrNotTrusted},
		{"no role submit", cli("token", "create", "viewer", "--may", "watch"), client.ErrNotAllowed},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.token != "" {
				t.Setenv("TASKRAFT_TOKEN", tt.token)
			}
			err := run(timeoutContext(t, time.Minute), []string{"run", "--database", database, "--masters", masters}, os.Stdout)
			if !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}

	cfg, err := (&relaySettings{masters: masters}).clientConfig(map[string]string{"TASKRAFT_TOKEN": cli("token", "create", "relay", "--may", "submit:mail")})
	must(t, err)
	api, err := client.New(cfg)
	must(t, err)
	defer api.Close()
	must(t, checkCredentials(t.Context(), api, false))
	must(t, checkCredentials(t.Context(), api, true))
	cli("token", "remove", "relay", "--yes")
	must(t, localcluster.Poll(timeoutContext(t, time.Minute), 20*time.Millisecond, "the revoked token is noticed", func() bool {
		return errors.Is(checkCredentials(t.Context(), api, true), client.ErrNotTrusted)
	}))
}
