package accesscmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/fsm/wildcard"
	"github.com/taskraft/taskraft/internal/security/people"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func tokenRemoveCommand(a *app.App) *cobra.Command {
	var pause, exact, confirmed bool
	return a.Command(app.Spec{
		Use: "remove NAME [flags]", Short: "Revoke a token",
		Long: `Permanently revoke a token. Its connections and worker sessions are closed, and its workers'
tasks are reassigned. Tasks submitted with the token continue. Its schedules also continue
unless you add --pause-schedules.

If NAME is an email address, this revokes the token of every person who is known by that
address, verified or not.`,
		Example: "  taskraft token remove ci --yes\n  taskraft token remove ada@example.com --pause-schedules",
		Rows: slices.Concat(settings.Table{
			{Flag: "pause-schedules", Value: settings.Switch(&pause), Doc: "also pause the schedules created with the token"},
			{Flag: "exact", Value: settings.Switch(&exact), Doc: "revoke only the token with this name, even if other people have it as an address"},
			{Flag: "yes", Short: "y", Value: settings.Switch(&confirmed), Doc: "do not ask for confirmation"},
		}, a.Config.ClientRows()),
		Args: tokenArgs("remove"), Names: a.TokenNames,
		Run: func(ctx context.Context, args []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				all, err := t.List(ctx)
				if err != nil {
					return err
				}
				found, err := findTokens(all, args[0], exact)
				if err != nil {
					return err
				}
				if len(found.WithoutAddress) > 0 {
					a.Warn("%s", people.DescribeUnchecked(found.WithoutAddress))
				}
				if !pause {
					warnOfSchedules(ctx, a, found.Tokens...)
				}
				warnOfOverlappingSubjects(a, all, found.Tokens[0])
				if !confirmed && !a.Confirm(revokeQuestion(tokenNames(found.Tokens))) {
					return exit.With(exit.Error, "{same} --yes", "nothing was revoked")
				}
				return revokeTokens(ctx, a, t, found, pause)
			})
		},
	})
}

func revokeQuestion(names []string) string {
	if len(names) == 1 {
		return "revoke token " + names[0] + "? its clients lose access immediately"
	}
	return "revoke the tokens " + strings.Join(names, ", ") + "? their clients lose access immediately"
}

// revokeTokens removes the found tokens by name, so that it removes exactly the ones that the user
// has confirmed. The caller's own token is removed last.
func revokeTokens(ctx context.Context, a *app.App, t *app.TokenClient, found people.Found, pauseSchedules bool) error {
	if len(found.Tokens) > 1 {
		me, err := t.WhoAmI(ctx)
		if err != nil {
			return err
		}
		found.MoveLast(me.GetToken())
	}
	for _, token := range found.Tokens {
		if err := t.Remove(ctx, token.GetName(), pauseSchedules); err != nil {
			return err
		}
		a.Info("token %s revoked", token.GetName())
		if token.GetLoginTime() != nil {
			a.Info("this person can sign in again while %s accepts them and a rule matches", token.GetIssuer())
		}
	}
	return nil
}

// warnOfOverlappingSubjects warns if a workload (a program that authenticates with a JWT) will keep
// its access after its token is removed. That happens if another token of the same issuer has a
// subject pattern that matches the removed token's subject.
func warnOfOverlappingSubjects(a *app.App, all []*taskraftv1.Token, removed *taskraftv1.Token) {
	for _, t := range all {
		isOtherPattern := t != removed && t.GetSubjectIsPattern() && t.GetIssuer() == removed.GetIssuer()
		if isOtherPattern && removed.GetLoginTime() == nil && wildcard.Match(t.GetSubject(), removed.GetSubject()) {
			a.Warn("the subject of %s also matches the token %s, so its workloads will keep access", removed.GetName(), t.GetName())
		}
	}
}

// warnOfSchedules warns about the active schedules that the given tokens own. It must run before
// the tokens are removed, because their schedules have no owner name afterwards.
func warnOfSchedules(ctx context.Context, a *app.App, owners ...*taskraftv1.Token) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a revocation may be urgent
	defer cancel()
	active := make(map[string][]string)
	err := a.WithQuietClient(ctx, func(ctx context.Context, c *client.Client) error {
		all, err := c.Schedules(ctx)
		for _, s := range all {
			if !s.GetPaused() {
				active[s.GetOwner()] = append(active[s.GetOwner()], s.GetName())
			}
		}
		return err
	})
	if err != nil {
		a.Warn("cannot tell which schedules will continue: %v", err)
	}
	for _, t := range owners {
		if names := active[t.GetName()]; len(names) > 0 {
			a.Warn("the schedules of %s will continue; to stop them: taskraft schedule pause %s", t.GetName(), strings.Join(names, " "))
		}
	}
}
