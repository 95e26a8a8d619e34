package accesscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// printCode has a master make a code by which a browser logs in there.
func printCode(ctx context.Context, a *app.App, c *client.Client, master string) error {
	call, cancel := a.CallContext(ctx)
	defer cancel()
	named := master != ""
	if !named {
		addrs, err := dashboards(call, a, c)
		if err != nil {
			return err
		}
		master = addrs[0]
	}
	code, err := askForCode(call, a, master, named)
	if err != nil {
		return err
	}
	fmt.Fprintln(a.Out, code)
	dashboard := "https://" + master
	if !named {
		dashboard = cmp.Or(publicURL(a), dashboard)
	}
	a.Info("valid once, for five minutes, at %s/ui/login", dashboard)
	return nil
}

func askForCode(ctx context.Context, a *app.App, master string, named bool) (string, error) {
	scheme, caller, err := a.HTTPClient(named)
	if err != nil {
		return "", err
	}
	defer caller.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+master+"/ui/code", nil)
	if err != nil {
		return "", err
	}
	resp, err := caller.Do(r)
	if err != nil {
		if why := trust.Explain(err); why != "" {
			return "", exit.Untrusted(fmt.Errorf("%s %s", master, why))
		}
		return "", exit.With(exit.NoLeader, "taskraft cluster status\nuse --http to choose another master", "ask %s for a code: %w", master, err)
	}
	defer resp.Body.Close()
	var answer struct{ Code, Reason, Detail string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer); err != nil {
		return "", exit.With(exit.Error, "set --http to the HTTP address of a master", "%s responded with %s, and is not a master with a dashboard", master, resp.Status)
	}
	if resp.StatusCode == http.StatusOK {
		return answer.Code, nil
	}
	code := exit.Error
	if c, known := statusExits[resp.StatusCode]; known {
		code = c
	}
	return "", exit.ExtractHint(code, errors.New(answer.Detail), "taskraft whoami")
}
