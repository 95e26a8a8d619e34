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

// goSubmitter submits with package client, which finds the leader whatever the route.
type goSubmitter struct {
	bed    *testbed
	route  *route // for which client was made
	client *client.Client
}

func (g *goSubmitter) submit(ctx context.Context, r *route) (err error) {
	if r != g.route {
		if err := g.close(); err != nil {
			return err
		}
		if g.client, err = client.New(client.Config{Masters: g.bed.Addrs(), Token: g.bed.token}); err != nil {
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

// scriptSubmitter is an SDK in a process of its own. For each line that it reads, a route number and the
// masters' addresses, it submits a task and prints "ok" or the error. A new route gets a new client.
type scriptSubmitter struct {
	process     *localcluster.Process
	in, out     *os.File
	lines       *bufio.Reader
	route       *route
	routeNumber int
}

func newPythonSDK(s *testbed, sdkDir string) (*scriptSubmitter, error) {
	return startScript(s, filepath.Join(sdkDir, "python"), "python3", "-B", "-c", pythonProgram)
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
	p, err := localcluster.Start(localcluster.Spec{
		Name: program, Path: path, Args: args, Dir: dir, Env: []string{"TASKRAFT_TOKEN=" + s.token}, In: stdin, Out: stdout,
	})
	if err != nil {
		return nil, errors.Join(err, in.Close(), out.Close())
	}
	return &scriptSubmitter{process: p, in: in, out: out, lines: bufio.NewReader(out)}, nil
}

func (s *scriptSubmitter) submit(ctx context.Context, r *route) error {
	defer context.AfterFunc(ctx, func() { _ = s.process.Kill() })() // close reports an error
	if r != s.route {
		s.route, s.routeNumber = r, s.routeNumber+1
	}
	var line strings.Builder
	line.WriteString(fmt.Sprint(s.routeNumber))
	for _, m := range r.sdks {
		line.WriteString(" " + m.HTTP)
	}
	_, sendErr := fmt.Fprintln(s.in, line.String())
	response, err := s.lines.ReadString('\n') // the last words of a process that has exited say more than sendErr
	if response = strings.TrimSpace(response); response != "ok" && response != "" {
		return errors.New(response)
	}
	return errors.Join(sendErr, err)
}

func (s *scriptSubmitter) close() error {
	return errors.Join(s.process.Kill(), s.in.Close(), s.out.Close())
}
