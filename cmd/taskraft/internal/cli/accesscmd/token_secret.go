package accesscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// GenerateSecret generates a token secret for the cluster key that is in use. It returns the
// secret's text, and the message that registers it. The secret is generated locally so that a
// retried request carries the same one.
//
// A secret contains the fingerprint of the cluster key. The caller does not know that fingerprint
// if its own token refers to another key. Both results are then empty, and the leader generates the
// secret.
func GenerateSecret(ctx context.Context, a *app.App, t *app.TokenClient) (line string, s *taskraftv1.NewSecret, err error) {
	if t.Credentials == nil {
		return "", nil, exit.With(exit.Usage, exit.LoginHint, "tokens require a cluster key, and none is configured")
	}
	inUse, err := t.ClusterKey(ctx)
	if err != nil {
		return "", nil, err
	}
	pins := []trust.Pin{t.Credentials.Pin()}
	if a.Caller.KeyFile != "" {
		keys, err := trust.ReadKeys(a.Caller.KeyFile)
		if err != nil {
			return "", nil, app.KeyFileFailure(err)
		}
		for _, k := range keys {
			pins = append(pins, k.Pin())
		}
	}
	i := slices.IndexFunc(pins, func(p trust.Pin) bool { return p.Short() == inUse })
	if i < 0 {
		return "", nil, nil
	}
	line = trust.NewToken(pins[i])
	token, err := trust.ParseToken(line)
	if err != nil {
		return "", nil, err
	}
	id, sum := token.ID(), token.Sum()
	return line, &taskraftv1.NewSecret{Id: id[:], Sum: sum[:], ClusterKey: pins[i][:]}, nil
}

// issuedTokenView is the JSON output for a token with a new secret, which is shown only once.
type issuedTokenView struct {
	Token   json.RawMessage `json:"token"`
	Secret  string          `json:"secret,omitempty"` // omitted with --out
	Masters []string        `json:"masters"`
}

// printSecret prints the environment variables that a client needs to use a token. With --out it
// writes the secret to that file instead of printing it.
func printSecret(ctx context.Context, a *app.App, t *app.TokenClient, token *taskraftv1.Token, line string, out *tokenFile) error {
	masters, err := t.Addresses(ctx)
	if err != nil || len(masters) == 0 || publicURL(a) != "" { // The secret has already been issued, so a failed lookup must not prevent printing it.
		masters = a.Config.Masters
	}
	text, err := show.Marshal(token)
	if err != nil {
		return err
	}
	variable := app.TokenVariable + "=" + line
	if out.name != "" {
		if err := out.write(line); err != nil {
			return err
		}
		line, variable = "", "TASKRAFT_TOKEN_FILE="+out.name
	} else {
		a.Info("secret, shown once")
	}
	return a.Printer().PrintObject(issuedTokenView{text, line, masters}, cmp.Or(line, token.GetName()), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\nTASKRAFT_MASTERS=%s\n", variable, strings.Join(masters, ","))
		return err
	})
}
