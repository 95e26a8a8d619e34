package accesscmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func claimRow(claim *string) *settings.Row {
	return &settings.Row{
		Flag: "claim", Arg: "NAME=VALUE", Required: true, Value: settings.Text(claim, settings.Match("NAME=VALUE", `[^=]+=.+`)),
		Doc: "claim that is this value, or a list that contains it; * matches any text", Example: "groups=oncall",
	}
}

func issuerAllowCommand(a *app.App) *cobra.Command {
	var claim string
	var only bool
	f := new(tokenFlags)
	may := f.rows().Find("may")
	may.Required = true
	return a.Command(app.Spec{
		Use: "allow NAME --claim NAME=VALUE --may ROLE[:QUEUE,…] [flags]", Short: "Grant roles to the people who have a claim",
		Long: `Add roles to the rule for a claim, or replace its roles with --only. A person has the roles
of all matching rules. A new rule applies from the person's next sign-in, and a change to a
rule applies immediately.

A * in the value matches any text, as in 'email=*@example.com'. A rule from a release without
patterns is marked "literal *": to make it a pattern, revoke it and add it again.

The roles are:` + rolesHelp,
		Example: "  taskraft issuer allow corp --claim groups=oncall --may operate\n  taskraft issuer allow corp --claim groups=billing --may read:invoices",
		Rows: slices.Concat(settings.Table{
			claimRow(&claim), may,
			{Flag: "only", Value: settings.Switch(&only), Doc: "replace the rule's roles with --may instead of adding to them"},
		}, a.DataRows()),
		Args: issuerArgs("allow", "--claim", "groups=oncall", "--may", "operate"), Names: issuerNames(a),
		Run: withIssuer(a, func(ctx context.Context, t *app.TokenClient, i *taskraftv1.Issuer) error {
			return setRule(ctx, a, t, &taskraftv1.SetIssuerRuleRequest{Name: i.GetName(), Claim: claim, May: f.roles, Add: !only})
		}),
	})
}

func issuerRevokeCommand(a *app.App) *cobra.Command {
	var claim string
	return a.Command(app.Spec{
		Use: "revoke NAME --claim NAME=VALUE [flags]", Short: "Remove the rule for a claim",
		Long:    "Remove a rule. People lose its roles immediately, and are logged out if it was their last.",
		Example: "  taskraft issuer revoke corp --claim groups=oncall",
		Rows:    slices.Concat(settings.Table{claimRow(&claim)}, a.DataRows()),
		Args:    issuerArgs("revoke", "--claim", "groups=oncall"), Names: issuerNames(a),
		Run: withIssuer(a, func(ctx context.Context, t *app.TokenClient, i *taskraftv1.Issuer) error {
			if !slices.ContainsFunc(i.GetRules(), func(r *taskraftv1.IssuerRule) bool { return r.GetClaim() == claim }) {
				return exit.With(exit.NotFound, "taskraft issuer get "+i.GetName(), "there is no rule for %s", phrase.Quoted(claim))
			}
			return setRule(ctx, a, t, &taskraftv1.SetIssuerRuleRequest{Name: i.GetName(), Claim: claim})
		}),
	})
}

func setRule(ctx context.Context, a *app.App, t *app.TokenClient, req *taskraftv1.SetIssuerRuleRequest) error {
	resp, err := app.CallLeader(ctx, t, "set rule", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.SetIssuerRuleResponse, error) {
		return c.SetIssuerRule(ctx, req)
	})
	if err != nil {
		return err
	}
	return printIssuer(a, resp.GetIssuer())
}
