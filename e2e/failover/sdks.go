package main

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// goSubmitter submits tasks with the Go SDK. That SDK always connects to the leader directly, so a
// new route only makes goSubmitter create a new client.
type goSubmitter struct {
	bed    *testbed
	route  *route // the route for which client was created
	client *client.Client
}

func (g *goSubmitter) submit(ctx context.Context, r *route) (err error) {
	if r != g.route {
		if err := g.close(); err != nil {
			return err
		}
		masters := g.bed.Addrs()
		if g.bed.proxy != nil {
			masters = []string{g.bed.proxy.URL}
		}
		if g.client, err = client.New(client.Config{Masters: masters, Token: g.bed.token}); err != nil {
			return err
		}
		g.route = r
	}
	_, err = g.client.Submit(ctx, client.Task{Kind: taskKind})
	return err
}

func (g *goSubmitter) close() error {
	if g.client == nil {
		return nil
	}
	return g.client.Close()
}

var (
	//go:embed submit.py
	pythonProgram string
	//go:embed submit.mjs
	typeScriptProgram string
)

// scriptSubmitter submits through an SDK in a subprocess. Each line that it sends holds a route
// number and the masters' addresses. The subprocess submits one task per line, and prints "ok" or
// the error. It creates a new client whenever the route number changes.
type scriptSubmitter struct {
	process     *localcluster.Process
	in, out     *os.File
	lines       *bufio.Reader
	route       *route
	routeNumber int
	proxy       *reverseProxy // if not nil, its URL replaces the masters' addresses
}

func newPythonSDK(s *testbed, sdkDir string) (*scriptSubmitter, error) {
	// This interpreter has the SDK's libraries: see scripts/install-tools.sh python.
	python, err := filepath.Abs(filepath.Join(".tools", "venv", "bin", "python"))
	if err != nil {
		return nil, err
	}
	return startScript(s, filepath.Join(sdkDir, "python"), python, "-B", "-c", pythonProgram)
}

func newTypeScriptSDK(s *testbed, sdkDir string) (*scriptSubmitter, error) {
	return startScript(s, filepath.Join(sdkDir, "typescript"), "node", "--input-type=module", "-e", typeScriptProgram)
}

func startScript(s *testbed, dir, program string, args ...string) (*scriptSubmitter, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return nil, err
	}
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	defer stdout.Close()
	spec := localcluster.Spec{
		Name: filepath.Base(program), Path: path, Args: args, Dir: dir, Env: []string{"TASKRAFT_TOKEN=" + s.token}, In: stdin, Out: stdout,
	}
	if s.proxy != nil {
		spec.Net = s.proxy.outside.Net
		spec.Env = append(spec.Env, s.proxy.clientEnv...)
	}
	p, err := localcluster.Start(spec)
	if err != nil {
		return nil, errors.Join(err, in.Close(), out.Close())
	}
	return &scriptSubmitter{process: p, in: in, out: out, lines: bufio.NewReader(out), proxy: s.proxy}, nil
}

func (s *scriptSubmitter) submit(ctx context.Context, r *route) error {
	defer context.AfterFunc(ctx, func() { _ = s.process.Kill() })() // close reports any error of Kill
	if r != s.route {
		s.route, s.routeNumber = r, s.routeNumber+1
	}
	var line strings.Builder
	line.WriteString(fmt.Sprint(s.routeNumber))
	if s.proxy != nil {
		line.WriteString(" " + s.proxy.URL)
	} else {
		for _, m := range r.sdks {
			line.WriteString(" " + m.HTTP)
		}
	}
	_, sendErr := fmt.Fprintln(s.in, line.String())
	response, err := s.lines.ReadString('\n') // if the process has exited, its last output explains more than sendErr
	response = strings.TrimSpace(response)
	if response != "ok" && response != "" {
		return errors.New(response)
	}
	return errors.Join(sendErr, err)
}

func (s *scriptSubmitter) close() error {
	return errors.Join(s.process.Kill(), s.in.Close(), s.out.Close())
}
