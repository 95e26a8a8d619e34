package accesscmd

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/textfile"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// defaultContextName is used if `taskraft login` is run without a name.
const defaultContextName = "default"

// maxLoginInputBytes limits the piped input that holds the token and the masters' addresses.
const maxLoginInputBytes = 64 << 10

// LoginCommand returns `taskraft login`.
func LoginCommand(a *app.App) *cobra.Command {
	rows := a.Config.ClientRows()
	rows = slices.DeleteFunc(rows, func(r *settings.Row) bool {
		return r.Flag == "cluster-key-file" || r.Flag == "token-file" || r.Flag == "ca-file"
	})
	var dashboard string
	rows = append(settings.Table{{
		Flag: "sso", Arg: "URL", Value: settings.Text(&dashboard, checkDashboard), Example: "https://tasks.example",
		Doc: "get the token by single sign-on, from the dashboard at this address",
	}}, rows...)
	return a.Command(app.Spec{
		Use: "login [NAME] [flags]", Short: "Save a token and cluster addresses for later commands",
		Long: `Read a token from standard input, or prompt for it on a terminal. The token is verified and
saved with the masters' addresses in ~/.config/taskraft/contexts.yaml, which only you can
read. You can paste one or both of the lines printed by taskraft token create.

With --sso, you sign in with your identity provider in a browser, which can be on another
machine, and paste the lines that it shows. Later commands reach the masters through that
URL, or at the pasted addresses if it does not pass WebSockets.

NAME is the name of the context (default "default"), so that you can log in to several
clusters. Commands use the most recent login until you switch with taskraft context NAME.`,
		Example: "  taskraft login\n  taskraft login --sso https://tasks.example\n  taskraft login prod --masters n1:7400 < builder.token",
		Rows:    rows, Args: contextArgs("login"), Names: a.ContextNames,
		Run: func(ctx context.Context, args []string) error {
			if dashboard != "" {
				openSignIn(a, dashboard)
			}
			return login(ctx, a, append(args, defaultContextName)[0], rows.Find("masters"), dashboardURL(dashboard))
		},
	})
}

// login reads a token, verifies it with the masters, and saves it in the named context, which
// becomes the current one. dashboard is the URL at which single sign-on issued the token, or "".
func login(ctx context.Context, a *app.App, name string, masters *settings.Row, dashboard string) error {
	file, err := a.ReadContexts()
	if err != nil {
		return err
	}
	saved := file.Contexts[name]
	next := contexts.Context{Masters: saved.Masters}
	mastersConfigured := slices.Contains([]string{"flag", "env", "file"}, masters.Origin().Kind)
	if mastersConfigured {
		next.Masters = a.Config.Masters
	}
	if err := readLoginInput(a, &next, masters.Origin().Kind == "flag", len(next.Masters) > 0); err != nil {
		return err
	}
	if trust.ExtractJWT(next.Token) != "" {
		return exit.With(exit.Usage, "set TASKRAFT_TOKEN_FILE and TASKRAFT_CA_FILE instead", "a JWT expires too soon to be saved")
	}
	token, err := trust.ParseToken(next.Token)
	if err != nil {
		return exit.With(exit.Usage, "paste the line printed by taskraft token create", "read the token: %w", err)
	}
	if old, err := trust.ParseToken(saved.Token); err == nil && old.Cluster() != token.Cluster() && !mastersConfigured && slices.Equal(next.Masters, saved.Masters) {
		return exit.With(exit.Conflict, "log in under another name, and give the cluster's address: taskraft login NAME --masters HOST:PORT", "context %s belongs to a different cluster than this token", name)
	}
	if len(next.Masters) == 0 {
		next.Masters = strings.Split(app.DefaultMasters, ",")
	}
	if dashboard != "" && masters.Origin().Kind != "flag" && canOpenTunnel(ctx, a, dashboard, token) {
		next.Masters = []string{dashboard}
	}
	identity, err := VerifyToken(ctx, a, next.Masters, token)
	if err != nil {
		return err
	}
	file.Contexts[name], file.Current = next, name
	if err := file.Save(); err != nil {
		return exit.With(exit.Data, "set XDG_CONFIG_HOME to a writable directory", "save the token: %w", err)
	}
	a.Info("logged in as %s, which may %s; context %s is in %s", identity.GetToken(), strings.Join(identity.GetMay(), ", "), name, file.Path())
	if identity.GetExpireTime() != nil {
		a.Info("it expires at %s", phrase.Timestamp(identity.GetExpireTime()))
	}
	WarnOfEnvOverrides(a)
	return nil
}

// WarnOfEnvOverrides prints a warning for each environment variable that takes precedence over a
// saved context.
func WarnOfEnvOverrides(a *app.App) {
	for _, variable := range []string{app.TokenVariable, "TASKRAFT_TOKEN_FILE", "TASKRAFT_CLUSTER_KEY_FILE", "TASKRAFT_MASTERS"} {
		if a.Getenv(variable) != "" {
			a.Warn("%s is set and takes precedence over the context", variable)
		}
	}
}

// VerifyToken authenticates to the masters with a token, and returns its identity and roles.
func VerifyToken(ctx context.Context, a *app.App, masters []string, token *trust.Token) (identity *taskraftv1.WhoAmIResponse, err error) {
	creds, err := trust.FromToken(token)
	if err != nil {
		return nil, err
	}
	ctx, stop := app.Interruptible(ctx)
	defer stop()
	err = a.WithTokenClientFor(ctx, masters, creds, func(ctx context.Context, t *app.TokenClient) error {
		identity, err = t.WhoAmI(ctx)
		return err
	})
	return identity, err
}

// readLoginInput reads a token into c from standard input, along with the masters' addresses if
// they follow it. If keepMasters is set, it ignores those addresses. On a terminal it prompts for
// the token, and then for the addresses if haveMasters is false or a second pasted line is likely.
func readLoginInput(a *app.App, c *contexts.Context, keepMasters, haveMasters bool) error {
	apply := func(text string) error {
		token, masters, err := parseLoginInput(text)
		if err != nil {
			return err
		}
		if token != "" {
			c.Token = token
		}
		if len(masters) > 0 && !keepMasters {
			c.Masters, haveMasters = masters, true
		}
		return nil
	}
	f, ok := a.In.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		text, err := io.ReadAll(io.LimitReader(a.In, maxLoginInputBytes))
		if err == nil {
			text, err = textfile.Decode(text)
		}
		if err != nil {
			return exit.With(exit.Usage, "", "read the token: %w", err)
		}
		return apply(string(text))
	}
	line, err := promptHidden(a, f, "token (input is hidden): ")
	if err == nil {
		err = apply(line)
	}
	// Prompt for the masters' addresses if they are unknown, or if the user seems to have pasted
	// both lines that `taskraft token create` prints. If the second line stayed unread, the shell
	// would run it.
	if err == nil && (!haveMasters || strings.Contains(line, app.TokenVariable+"=")) {
		if line, err = promptHidden(a, f, "masters, or Enter: "); err == nil && strings.TrimSpace(line) != "" {
			if !strings.Contains(line, "=") {
				line = "TASKRAFT_MASTERS=" + line
			}
			err = apply(line)
		}
	}
	return err
}

// parseLoginInput parses the output of `taskraft token create`, or a bare token.
func parseLoginInput(text string) (token string, masters []string, err error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		name, value, isAssignment := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		value = strings.Trim(value, `"'`)
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case !isAssignment && token == "":
			token = line
		case name == app.TokenVariable:
			token = value
		case name == "TASKRAFT_MASTERS":
			if err := settings.List(&masters, settings.CheckDialAddrOrURL).Set(strings.Split(value, ",")); err != nil {
				return "", nil, exit.With(exit.Usage, "--masters HOST:PORT,…", "TASKRAFT_MASTERS: %w", err)
			}
		default:
			return "", nil, exit.With(exit.Usage, "paste the line printed by taskraft token create", "the input contains more than a token and master addresses")
		}
	}
	return token, masters, nil
}

// promptHidden prints a prompt and reads a line from the terminal without echoing it.
func promptHidden(a *app.App, f *os.File, prompt string) (string, error) {
	fd := int(f.Fd())
	savedState, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	defer app.OnSignals(func(int, os.Signal) {
		_ = term.Restore(fd, savedState) // otherwise echo would stay off in the shell
		a.Info("")
		os.Exit(exit.Interrupted)
	}, app.StopSignals...)()
	_, _ = io.WriteString(a.Err, prompt)
	line, err := term.ReadPassword(fd)
	a.Info("")
	if err != nil {
		return "", exit.With(exit.Usage, "", "read from the terminal: %w", err)
	}
	return string(line), nil
}
