package startcmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/accesscmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The names of the token files in a clusterHome.
const (
	workersTokenFile = "workers.token"
	adminTokenFile   = "admin.token"
)

// clusterAccess holds the addresses and credentials that clients and workers need to reach a
// cluster of `taskraft cluster start`.
type clusterAccess struct {
	masters     string // comma-separated gRPC addresses
	workerToken string
	contextName string // the user's login context
	tokenIsNew  bool   // workerToken was issued during this start
}

// grantAccess waits until the master at addr is a voter in a cluster that has a leader. It then
// saves the settings, makes sure that valid worker and admin tokens exist, and logs the user in
// with the admin token.
func grantAccess(ctx context.Context, a *app.App, home *clusterHome, addr string) (access clusterAccess, err error) {
	a.Caller = app.Caller{KeyFile: home.keyFile()}
	a.Config.CallTimeout = app.NoCallTimeout
	creds, err := a.Caller.Credentials("client")
	if err != nil {
		return access, err
	}
	err = a.WithTokenClientFor(ctx, []string{addr}, creds, func(ctx context.Context, t *app.TokenClient) error {
		masters, err := awaitVoter(ctx, a, t, addr)
		if err != nil {
			return err
		}
		if err := home.save(); err != nil { // the master is up, so the flags are known to work
			return err
		}
		access.masters = strings.Join(masters, ",")
		if err := home.writeFile(mastersFile, access.masters); err != nil {
			return err
		}
		if access.workerToken, access.tokenIsNew, err = ensureToken(ctx, a, t, home, workersTokenFile, "work", masters); err != nil {
			return err
		}
		admin, _, err := ensureToken(ctx, a, t, home, adminTokenFile, "admin", masters)
		if err != nil {
			return err
		}
		access.contextName = "cluster-" + creds.Pin().Short()
		return saveLogin(a, access.contextName, contexts.Context{Masters: masters, Token: admin})
	})
	return access, err
}

// awaitVoter waits until the cluster has a leader and the master at addr is a voter. It returns the
// gRPC addresses of all masters.
func awaitVoter(ctx context.Context, a *app.App, t *app.TokenClient, addr string) ([]string, error) {
	notice := time.AfterFunc(5*time.Second, func() {
		a.Info("waiting for a majority of the masters; if their addresses have changed, start again with --peers NAME=HOST:7401,… listing all of them")
	})
	defer notice.Stop()
	for {
		var list *taskraftv1.ListMembersResponse
		_, err := t.List(ctx) // only a leader responds to this call
		if err == nil {
			list, err = t.Members(ctx)
		}
		switch {
		case err != nil:
			return nil, err
		case slices.ContainsFunc(list.GetMembers(), func(m *taskraftv1.Member) bool { return m.GetGrpc() == addr && m.GetVoter() }):
			return grpcAddresses(list), nil
		}
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

func grpcAddresses(list *taskraftv1.ListMembersResponse) (addrs []string) {
	for _, m := range list.GetMembers() {
		if m.GetGrpc() != "" {
			addrs = append(addrs, m.GetGrpc())
		}
	}
	return addrs
}

// ensureToken returns the token that is saved in a file of home. If the token is missing or
// revoked, ensureToken issues a new secret with the given role, and saves it.
func ensureToken(ctx context.Context, a *app.App, t *app.TokenClient, home *clusterHome, file, role string, masters []string) (line string, issued bool, err error) {
	saved, _ := os.ReadFile(home.path(file)) // an unreadable token is replaced
	line = strings.TrimSpace(string(saved))
	if token, err := trust.ParseToken(line); err == nil {
		if _, err := accesscmd.VerifyToken(ctx, a, masters, token); err == nil || exit.Classify(err).Code != exit.NotTrusted {
			return line, false, err
		}
	}
	line, secret, err := accesscmd.GenerateSecret(ctx, a, t)
	if err != nil {
		return "", false, err
	}
	name := home.Name + "-" + strings.TrimSuffix(file, ".token")
	_, err = app.CallLeader(ctx, t, "create token", func(ctx context.Context, c taskraftv1.TokenServiceClient) (any, error) {
		_, err := c.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: name, May: []string{role}, NewSecret: secret})
		if status.Code(err) == codes.AlreadyExists && file == adminTokenFile {
			return c.RenewToken(ctx, &taskraftv1.RenewTokenRequest{Name: name, NewSecret: secret})
		}
		// If the workers' token already exists, create one with a numbered name. Rotating its
		// secret instead would lock out the other machines that use it.
		for n := 2; status.Code(err) == codes.AlreadyExists; n++ {
			_, err = c.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: fmt.Sprint(name, "-", n), May: []string{role}, NewSecret: secret})
		}
		return nil, err
	})
	if err != nil {
		return "", false, err
	}
	return line, true, home.writeFile(file, line)
}

// saveLogin saves a context under name. If the name is new, the context becomes the current
// context.
func saveLogin(a *app.App, name string, c contexts.Context) error {
	file, err := a.ReadContexts()
	if err != nil {
		return err
	}
	if _, known := file.Contexts[name]; !known {
		file.Current = name
	}
	file.Contexts[name] = c
	if err := file.Save(); err != nil {
		return exit.With(exit.Data, "set XDG_CONFIG_HOME to a writable directory", "save the token: %w", err)
	}
	if file.Current == name {
		a.Info("logged in with the context %s", name)
	} else {
		a.Warn("your commands do not use this cluster; switch to it with taskraft context %s", name)
	}
	accesscmd.WarnOfEnvOverrides(a)
	return nil
}

// keepLoginUpdated polls the cluster's members until ctx is done, and saves their addresses in the
// masters file and the user's context. Commands thus keep working while this machine's master is
// down.
func keepLoginUpdated(ctx context.Context, a *app.App, home *clusterHome, access clusterAccess) error {
	creds, err := a.Caller.Credentials("client")
	if err != nil {
		return err
	}
	known := strings.Split(access.masters, ",")
	return a.WithTokenClientFor(ctx, known, creds, func(ctx context.Context, t *app.TokenClient) error {
		for sleep.For(ctx, 2*time.Second) == nil {
			list, _ := t.Members(ctx) // the next iteration retries
			current := grpcAddresses(list)
			if len(current) == 0 || len(current) < len(list.GetMembers()) || slices.Equal(known, current) {
				continue
			}
			known = current
			if err := home.writeFile(mastersFile, strings.Join(known, ",")); err != nil {
				return err
			}
			file, err := a.ReadContexts()
			if err != nil {
				return err
			}
			if c, loggedIn := file.Contexts[access.contextName]; loggedIn {
				c.Masters = known
				file.Contexts[access.contextName] = c
				if err := file.Save(); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// printAccess prints the commands to run next. If stdout is not a terminal it may be a log, so the
// workers' token is then printed only if it is new.
func printAccess(a *app.App, home *clusterHome, access clusterAccess) {
	if !access.tokenIsNew && !app.IsTerminal(a.Out) {
		access.workerToken = "<the content of " + home.path(workersTokenFile) + ">"
	}
	fmt.Fprintf(a.Out, `
%s is up, with its data in %s. Ctrl-C stops it.

Try in another terminal:
  taskraft run -- echo hello {} ::: a b c

To make another machine a worker, run this there. The token is a secret.
  %s=%s taskraft worker run --masters %s --allow-command '*'
`, home.Name, home.dir, app.TokenVariable, access.workerToken, access.masters)
	if missing := 2 - strings.Count(access.masters, ","); missing > 0 {
		fmt.Fprintf(a.Out, `
For high availability, copy %s to %s, and run there:
  taskraft cluster start --join %s --cluster-key-file cluster.key
`, home.keyFile(), phrase.Plural(missing, "more machine"), access.masters)
	}
}
