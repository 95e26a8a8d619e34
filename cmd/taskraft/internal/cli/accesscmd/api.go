package accesscmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// apiRequest holds the flags of `taskraft api`.
type apiRequest struct {
	httpAddr       string
	data           string
	headers        []string
	includeHeaders bool
}

// APICommand returns `taskraft api`.
func APICommand(a *app.App) *cobra.Command {
	req := &apiRequest{}
	return a.Command(app.Spec{
		Use:   "api METHOD PATH [flags]",
		Short: "Send a request to the leader's HTTP API",
		Long: `Send a request to the HTTP API and print the response body. /openapi.json lists the paths.
An error response is printed like any other, and the exit code identifies the kind of error.`,
		Example: `  taskraft api GET /v1/queues
  taskraft api POST /tasks -d '{"cmd": "touch test.txt"}' -H 'Prefer: wait=30'`,
		Rows: slices.Concat(settings.Table{
			{Flag: "data", Short: "d", Arg: "JSON|@FILE|-", Whole: true, Bytes: true, Value: settings.Text(&req.data, nil), Doc: "request body, or the file to read it from"},
			{Flag: "header", Short: "H", Arg: "NAME:VALUE", List: true, Whole: true, Bytes: true, Value: settings.List(&req.headers, checkHeader), Doc: "request header; may be repeated"},
			{Flag: "include", Short: "i", Value: settings.Switch(&req.includeHeaders), Doc: "print the status line and headers before the body"},
			{Flag: "http", Arg: "HOST:PORT", Value: settings.Text(&req.httpAddr, settings.CheckDialAddr), Doc: "send the request to this master instead of finding the leader through --masters", Example: "127.0.0.1:7402"},
		}, a.Config.ClientRows()),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) != 2 || !strings.HasPrefix(args[1], "/") {
				return app.MissingArg("METHOD PATH", "taskraft api GET /v1/queues")
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error { return runAPI(ctx, a, req, args[0], args[1]) },
	})
}

func checkHeader(s string) error {
	if name, _, ok := strings.Cut(s, ":"); !ok || strings.TrimSpace(name) == "" {
		return &settings.Invalid{Problem: "not a header", Want: "NAME: VALUE"}
	}
	return nil
}

func runAPI(ctx context.Context, a *app.App, req *apiRequest, method, path string) error {
	body, err := readAPIBody(a, req.data)
	if err != nil {
		return err
	}
	if req.httpAddr != "" {
		ctx, stop := app.Interruptible(ctx)
		defer stop()
		return sendAPIRequest(ctx, a, req, true, method, path, body)
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		callCtx, cancel := a.CallContext(ctx)
		defer cancel()
		leader, err := c.Leader(callCtx)
		if err != nil {
			return err
		}
		if leader.HTTP == "" {
			return exit.With(exit.NoLeader, "taskraft cluster status\nuse --http HOST:PORT to address one master directly", "no leader is known")
		}
		req.httpAddr = leader.HTTP
		return sendAPIRequest(ctx, a, req, false, method, path, body)
	})
}

// readAPIBody returns the request body that --data specifies: standard input for "-", the contents
// of a file for "@FILE", and otherwise the value itself.
func readAPIBody(a *app.App, data string) ([]byte, error) {
	switch name, isFile := strings.CutPrefix(data, "@"); {
	case data == "-":
		return io.ReadAll(a.Stdin())
	case isFile:
		name, err := settings.ExpandHome(name)
		if err != nil {
			return nil, exit.With(exit.Usage, "", "--data: %w", err)
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return nil, exit.With(exit.Usage, "", "--data: %w", err)
		}
		return b, nil
	}
	return []byte(data), nil
}

// sendAPIRequest sends the request to req.httpAddr and prints the response. userChoseMaster is set
// if that address comes from --http instead of from leader discovery.
func sendAPIRequest(ctx context.Context, a *app.App, req *apiRequest, userChoseMaster bool, method, path string, body []byte) error {
	scheme, httpClient, err := a.HTTPClient(userChoseMaster)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, strings.ToUpper(method), scheme+"://"+req.httpAddr+path, bytes.NewReader(body))
	if err != nil {
		return exit.BadArguments(err.Error(), "for example taskraft api GET /v1/queues")
	}
	if len(body) > 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	for _, h := range req.headers {
		name, value, _ := strings.Cut(h, ":")
		r.Header.Set(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		if reason := trust.Explain(err); reason != "" {
			return exit.Untrusted(fmt.Errorf("%s %s", req.httpAddr, reason))
		}
		return exit.With(exit.NoLeader, "taskraft cluster status", "%s %s: %w", r.Method, req.httpAddr, err)
	}
	defer resp.Body.Close()
	if req.includeHeaders {
		fmt.Fprintf(a.Out, "%s %s\n", resp.Proto, resp.Status)
		_ = resp.Header.Write(a.Out) // a write error could not be shown either
		fmt.Fprintln(a.Out)
	}
	if text := resp.Header.Get("Taskraft-Warning"); text != "" {
		a.Warn("%s", text)
	}
	if resp.StatusCode < 300 {
		_, err = io.Copy(a.Out, resp.Body)
		fmt.Fprintln(a.Out)
		return err
	}
	return reportAPIError(a, resp)
}

// reportAPIError prints the body of an error response, and returns an error with the exit code for
// the response's reason, or else for its HTTP status.
func reportAPIError(a *app.App, resp *http.Response) error {
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return err
	}
	fmt.Fprintln(a.Out, strings.TrimSpace(string(text)))
	var problem struct{ Reason, Detail string }
	// The body may be a task's outcome instead of an error description. Reason and Detail then stay
	// empty.
	_ = json.Unmarshal(text, &problem)
	code := exit.Error
	if known, ok := exit.ReasonExits[problem.Reason]; ok {
		code = known.Code
	} else if c, ok := exitCodeByHTTPStatus[resp.StatusCode]; ok {
		code = c
	}
	return exit.ExtractHint(code, errors.New(strings.TrimSpace(resp.Status+" "+problem.Detail)), "")
}

var exitCodeByHTTPStatus = map[int]int{
	http.StatusBadRequest: exit.Usage, http.StatusUnauthorized: exit.NotTrusted, http.StatusForbidden: exit.Conflict, http.StatusNotFound: exit.NotFound, http.StatusMethodNotAllowed: exit.Usage,
	http.StatusConflict: exit.Conflict, http.StatusUnprocessableEntity: exit.Conflict,
	http.StatusServiceUnavailable: exit.NoLeader, http.StatusGatewayTimeout: exit.Deadline,
}
