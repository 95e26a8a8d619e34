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

// printLoginCode requests and prints a one-time code with which a browser can log in at a master's
// dashboard. If master is "", it uses the leader.
func printLoginCode(ctx context.Context, a *app.App, c *client.Client, master string) error {
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	userChoseMaster := master != ""
	if !userChoseMaster {
		addrs, err := dashboardAddresses(callCtx, a, c)
		if err != nil {
			return err
		}
		master = addrs[0]
	}
	code, err := requestLoginCode(callCtx, a, master, userChoseMaster)
	if err != nil {
		return err
	}
	fmt.Fprintln(a.Out, code)
	dashboard := "https://" + master
	if !userChoseMaster {
		dashboard = cmp.Or(publicURL(a), dashboard)
	}
	a.Info("valid once, for five minutes, at %s/ui/login", dashboard)
	return nil
}

func requestLoginCode(ctx context.Context, a *app.App, master string, userChoseMaster bool) (string, error) {
	scheme, httpClient, err := a.HTTPClient(userChoseMaster)
	if err != nil {
		return "", err
	}
	defer httpClient.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+master+"/ui/code", nil)
	if err != nil {
		return "", err
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		if reason := trust.Explain(err); reason != "" {
			return "", exit.Untrusted(fmt.Errorf("%s %s", master, reason))
		}
		return "", exit.With(exit.NoLeader, "taskraft cluster status\nuse --http to choose another master", "ask %s for a code: %w", master, err)
	}
	defer resp.Body.Close()
	var body struct{ Code, Reason, Detail string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&body); err != nil {
		return "", exit.With(exit.Error, "set --http to the HTTP address of a master", "%s responded with %s, and is not a master with a dashboard", master, resp.Status)
	}
	if resp.StatusCode == http.StatusOK {
		return body.Code, nil
	}
	code := exit.Error
	if c, known := exitCodeByHTTPStatus[resp.StatusCode]; known {
		code = c
	}
	return "", exit.ExtractHint(code, errors.New(body.Detail), "taskraft whoami")
}
