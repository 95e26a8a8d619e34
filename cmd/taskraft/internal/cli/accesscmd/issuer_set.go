package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/textfile"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxIssuerFileBytes limits the size of the files for --keys and --provider-ca.
const maxIssuerFileBytes = 1 << 20

// issuerFlags holds the flags of `taskraft issuer set`. An empty flag leaves its setting unchanged.
type issuerFlags struct {
	url, clientID, redirectURL, audience, keys, ca string
	scopes, unset                                  []string
	loginFor                                       time.Duration
	unverifiedEmail, unverifiedEmailSet            bool
}

func (f *issuerFlags) rows() settings.Table {
	optional := []string{"client-id", "audience", "keys", "provider-ca"}
	return settings.Table{
		{Flag: "url", Arg: "URL", Value: settings.Text(&f.url, nil), Doc: "issuer URL, exactly as in the iss claim; it cannot be changed later", Example: "https://login.example/realms/shop"},
		{Flag: "client-id", Arg: "ID", Value: settings.Text(&f.clientID, nil), Doc: "let people sign in with this OAuth client", Example: "taskraft"},
		{Flag: "redirect-url", Arg: "URL", Value: settings.Text(&f.redirectURL, nil), Doc: "the dashboard's public URL, ending in /ui/login/callback", Example: "https://tasks.example/ui/login/callback"},
		{Flag: "scopes", Arg: "SCOPE,...", List: true, Value: settings.List(&f.scopes, settings.Match("a scope", `[ -~]+`)), Doc: "scopes to request besides openid (default email,profile)", Example: "email,profile,groups"},
		{Flag: "login-for", Arg: "DURATION", Value: settings.Duration(&f.loginFor, time.Second, 30*24*time.Hour), Doc: "how long new logins last (default 12h)", Example: "8h"},
		{
			Flag: "allow-unverified-email", Value: settings.OptionalSwitch(&f.unverifiedEmail, &f.unverifiedEmailSet),
			Doc: "let email rules match addresses that the provider has not verified; =false turns it off",
		},
		{Flag: "audience", Arg: "AUDIENCE", Value: settings.Text(&f.audience, nil), Doc: "accept the JWTs of workloads that have this aud claim", Example: "taskraft"},
		{Flag: "keys", Arg: "FILE", Value: settings.Path(&f.keys), Doc: "JSON Web Key Set to use instead of fetching the provider's keys; - reads standard input", Example: "jwks.json"},
		{Flag: "provider-ca", Arg: "FILE", Value: settings.Path(&f.ca), Doc: "PEM certificates that verify the provider (default the system's CAs)", Example: "corp-ca.pem"},
		{Flag: "unset", Arg: "SETTING,...", List: true, Value: settings.List(&f.unset, settings.OneOf(optional...)), Among: optional, Doc: "clear audience, keys, provider-ca, or client-id with all rules", Example: "keys"},
	}
}

func issuerSetCommand(a *app.App) *cobra.Command {
	f := new(issuerFlags)
	return a.Command(app.Spec{
		Use: "set NAME [flags]", Short: "Add an OpenID Connect provider, or change its settings",
		Long: `Add an identity provider, or change the given settings of one. The leader then fetches the
provider's signing keys, even if you give no flag.

For people, give --client-id and --redirect-url, and grant roles with taskraft issuer allow.
The client secret belongs in each master's --oidc-secret-file.

For workloads, give --audience, and bind each subject with taskraft token create --issuer.

Use --keys only if the masters cannot reach the issuer's URL. Such keys stay fixed, so you
must give them again whenever the provider rotates them.`,
		Example: `  taskraft issuer set corp --url https://login.example --client-id taskraft \
    --redirect-url https://tasks.example/ui/login/callback
  taskraft issuer set k8s --url https://oidc.example/id/prod --audience taskraft`,
		Rows: slices.Concat(f.rows(), a.DataRows()), Args: issuerArgs("set"), Names: issuerNames(a),
		Run: func(ctx context.Context, args []string) error {
			req, err := f.request(a, args[0])
			if err != nil {
				return err
			}
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				resp, err := app.CallLeader(ctx, t, "set issuer", func(ctx context.Context, c taskraftv1.TokenServiceClient) (*taskraftv1.SetIssuerResponse, error) {
					return c.SetIssuer(ctx, req)
				})
				if err != nil {
					return err
				}
				return printIssuer(a, resp.GetIssuer())
			})
		},
	})
}

func (f *issuerFlags) request(a *app.App, name string) (*taskraftv1.SetIssuerRequest, error) {
	req := &taskraftv1.SetIssuerRequest{Name: name, Url: f.url, RedirectUrl: f.redirectURL, Scopes: f.scopes}
	if f.loginFor != 0 {
		req.LoginFor = durationpb.New(f.loginFor)
	}
	if f.unverifiedEmailSet {
		req.AllowUnverifiedEmail = &f.unverifiedEmail
	}
	for _, o := range []struct {
		flag, value string
		isFile      bool
		field       **string
	}{
		{"client-id", f.clientID, false, &req.ClientId},
		{"audience", f.audience, false, &req.Audience},
		{"keys", f.keys, true, &req.Keys},
		{"provider-ca", f.ca, true, &req.ProviderCa},
	} {
		switch hasValue, unset := o.value != "", slices.Contains(f.unset, o.flag); {
		case hasValue && unset:
			return nil, exit.With(exit.Usage, "choose one", "--%s contradicts --unset %[1]s", o.flag)
		case hasValue && o.isFile:
			text, err := readIssuerFile(a, o.value)
			if err != nil {
				return nil, exit.With(exit.Usage, "", "--%s: %w", o.flag, err)
			}
			*o.field = &text
		case hasValue, unset:
			*o.field = &o.value
		}
	}
	return req, nil
}

func readIssuerFile(a *app.App, name string) (string, error) {
	file, err := a.Open(name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxIssuerFileBytes+1))
	decoded, encodingErr := textfile.Decode(data)
	text := strings.TrimSpace(string(decoded))
	switch {
	case err != nil:
		return "", err
	case len(data) > maxIssuerFileBytes:
		return "", errors.New("the input is larger than 1 MiB")
	case encodingErr != nil:
		return "", fmt.Errorf("the input is %w", encodingErr)
	case text == "": // a failed command in a pipeline must not clear the setting
		return "", errors.New("the input is empty")
	}
	return text, nil
}
