package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/taskraft/taskraft/lab/localcluster"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"taskraft": main})
}

// TestScripts runs the scripts in testdata/script, which invoke the real binary as a user would.
func TestScripts(t *testing.T) {
	// Under nohup, SIGHUP is ignored and child processes would inherit that. Install a handler
	// instead, because handlers are not inherited.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Setup: func(env *testscript.Env) error {
			// Use ports outside the kernel's ephemeral range. Any process on the machine could take
			// an ephemeral port before the master listens on it.
			ports, err := localcluster.FreePorts(3)
			for err == nil && ports[2] != ports[0]+2 { // a hint derives the gRPC port from the HTTP port
				ports, err = localcluster.FreePorts(3)
			}
			if err != nil {
				return err
			}
			for i, name := range []string{"GRPC", "RAFT", "TASKRAFT_HTTP_ADDR"} {
				env.Setenv(name, fmt.Sprintf("127.0.0.1:%d", ports[i]))
			}
			env.Setenv("TASKRAFT_MASTERS", env.Getenv("GRPC"))
			env.Setenv("GORACE", os.Getenv("GORACE")) // see scripts/unit.sh
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": scriptExits, "paste": scriptPaste, "serving": scriptServing, "until": scriptUntil, "term": scriptTerm, "send": scriptSend, "devmasters": scriptDevMasters,
		},
	})
}

// scriptExits implements `exits CODE PROGRAM ARG…`, which runs a program and checks its exit code.
func scriptExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARG…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
	if strings.Contains(ts.ReadFile("stderr"), "  hint: taskraft ") {
		ts.Fatalf("a hint names a command that is not valid")
	}
}

// scriptPaste implements `paste CODE`. It takes the first command that the previous command
// suggested, runs it in a shell and checks the exit code.
func scriptPaste(ts *testscript.TestScript, neg bool, args []string) {
	_, command, found := strings.Cut(ts.ReadFile("stderr"), "  try: ")
	if !found {
		ts.Fatalf("no command was suggested")
	}
	command, _, _ = strings.Cut(command, "\n")
	scriptExits(ts, neg, append(args, "sh", "-c", command))
}

// scriptTerm implements `term COMMAND`, which sends SIGTERM to the background processes of
// `taskraft COMMAND`.
func scriptTerm(ts *testscript.TestScript, neg bool, args []string) {
	scriptSend(ts, neg, []string{"TERM", args[0]})
}

// scriptSend implements `send SIGNAL COMMAND`, which sends a signal to the background processes of
// `taskraft COMMAND`.
func scriptSend(ts *testscript.TestScript, _ bool, args []string) {
	signals := map[string]syscall.Signal{"TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP, "QUIT": syscall.SIGQUIT}
	for _, cmd := range ts.BackgroundCmds() {
		if slices.Contains(cmd.Args, args[1]) {
			ts.Check(cmd.Process.Signal(signals[args[0]]))
		}
	}
}

// scriptDevMasters implements `devmasters DIR`. It waits until `taskraft dev --keep DIR` has chosen
// its ports, and points later client commands at that cluster.
func scriptDevMasters(ts *testscript.TestScript, _ bool, args []string) {
	var state struct {
		FirstPort int `json:"first_port"`
	}
	poll(ts, "dev.json is there", func() error {
		data, err := os.ReadFile(ts.MkAbs(args[0] + "/dev.json"))
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &state)
	})
	ts.Setenv("TASKRAFT_MASTERS", net.JoinHostPort("127.0.0.1", strconv.Itoa(state.FirstPort)))
}

// scriptServing implements `serving`, which waits until a leader serves requests.
func scriptServing(ts *testscript.TestScript, _ bool, _ []string) {
	poll(ts, "a leader serves", func() error { return ts.Exec("taskraft", "cluster", "status") })
}

// scriptUntil implements `until TEXT PROGRAM ARG…`, which reruns a program until its output is
// TEXT.
func scriptUntil(ts *testscript.TestScript, _ bool, args []string) {
	poll(ts, args[0], func() error {
		if err := ts.Exec(args[1], args[2:]...); err != nil {
			return err
		}
		if got := ts.ReadFile("stdout"); got != args[0]+"\n" {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

func poll(ts *testscript.TestScript, what string, f func() error) {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.After(30 * time.Second)
	for {
		err := f()
		if err == nil {
			return
		}
		select {
		case <-ticker.C:
		case <-deadline:
			ts.Fatalf("not in time: %s: %v", what, err)
		}
	}
}
