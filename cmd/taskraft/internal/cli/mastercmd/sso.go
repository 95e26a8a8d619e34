package mastercmd

import (
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/server/sso"
)

func (m *masterConfig) ssoRows() settings.Table {
	return settings.Table{app.Setting("master.oidc_secret_file", settings.Row{
		Flag: "oidc-secret-file", Arg: "FILE", Value: settings.Path(&m.oidcSecretFile), Example: "/etc/taskraft/oidc.secret",
		Doc: "file with the OAuth client secret for single sign-on, or one line ISSUER SECRET for each issuer; reread at each sign-in",
	})}
}

// checkOIDCSecrets validates --oidc-secret-file at startup. Otherwise a mistake would show only in
// the sign-ins that happen to reach this master.
func (m *masterConfig) checkOIDCSecrets() error {
	if m.oidcSecretFile != "" && !m.hasClusterKey {
		return &exit.UsageError{Problems: []settings.Problem{{Where: "--oidc-secret-file", Problem: "single sign-on requires a cluster key", Do: "add --cluster-key-file FILE"}}}
	}
	if err := sso.CheckSecretFile(m.oidcSecretFile); err != nil {
		return exit.With(exit.Usage, "use a file that only this user can read", "--oidc-secret-file: %w", err)
	}
	return nil
}
