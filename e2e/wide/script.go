package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// language describes how to run the operations of the Python or the TypeScript SDK.
type language struct {
	interpreter, file string
	evalFlag          string // the flag that precedes a program on the command line
	coldSubmit        string // a program that submits one task, and prints its id
	coldRequest       string // the same with only the standard library
}

var python = language{
	interpreter: ".tools/venv/bin/python", file: "e2e/wide/operations.py", evalFlag: "-c",
	coldSubmit: `import taskraft; print(taskraft.client().submit_sync(taskraft.call("cold")).id)`,
	coldRequest: `import http.client, json, os
c = http.client.HTTPConnection(os.environ["TASKRAFT_HTTP"])
c.request("POST", "/tasks", '{"kind": "cold"}', {"Content-Type": "application/json"})
print(json.load(c.getresponse())["id"])`,
}

var typeScript = language{
	interpreter: "node", file: "e2e/wide/operations.mts", evalFlag: "-e",
	coldSubmit: `import { call, client } from "./sdk/typescript/dist/index.js";
console.log(String((await client().submit(call("cold"))).id));`,
	coldRequest: `import { request } from "node:http";
const options = { method: "POST", headers: { "content-type": "application/json" } };
request("http://" + process.env.TASKRAFT_HTTP + "/tasks", options, (r) => r.on("data", (d) => console.log(JSON.parse(d).id))).end('{"kind": "cold"}');`,
}

// coldStart returns the operation that runs a program in a new interpreter.
func (l language) coldStart(program string) operation {
	return func(t *trial) {
		var output []byte
		t.timed(func() { output = t.runProgram(l.interpreter, l.evalFlag, program) })
		id := t.must(strconv.ParseUint(strings.TrimSpace(string(output)), 10, 64))
		t.expect("kind", t.must(t.client.Get(t.ctx, id)).GetSpec().GetKind(), "cold")
	}
}

// script is a running operations.py or operations.mts. For each trial it reads a line with the
// operation's name and the queue. It prints "start" and "stop" around the timed work, and waits
// for an empty line after each, so that the driver can read the CPU clocks. It prints "done" once it
// has checked the result, and exits if the result is wrong.
type script struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output *bufio.Scanner
}

// operation returns the operation that has this name in the language's program.
func (l language) operation(name string) operation {
	return func(t *trial) {
		s, err := l.start(t)
		if err != nil {
			t.fail(fmt.Errorf("start %s: %w", l.file, err))
			return
		}
		defer context.AfterFunc(t.ctx, func() { _ = s.cmd.Process.Kill() })()
		exchange := func(line, want string) {
			_, err := fmt.Fprintln(s.input, line)
			if err != nil || !s.output.Scan() || s.output.Text() != want {
				messages, _ := os.ReadFile(t.path("script.log"))
				t.fail(fmt.Errorf("%s did not print %q:\n%s", l.file, want, messages))
			}
		}
		exchange(name+" "+t.queue, "start")
		t.timed(func() { exchange("", "stop") })
		exchange("", "done")
	}
}

// start returns the language's script for the trial's master, and starts it on first use. The
// rounds of a row share the script, so that only the first round pays for imports and compilation.
func (l language) start(t *trial) (*script, error) {
	if s := t.scripts[l.file]; s != nil {
		return s, nil
	}
	t.writeFile("orders.json", toJSON(t.orders))
	messages, err := os.Create(t.path("script.log"))
	if err != nil {
		return nil, err
	}
	defer messages.Close()
	s := &script{cmd: t.command(context.Background(), l.interpreter, l.file)}
	s.cmd.Env = append(s.cmd.Env, "WIDE_DIR="+t.cluster.Dir(), "WIDE_CRON="+dailyCron)
	s.cmd.Stderr = messages
	s.input = t.must(s.cmd.StdinPipe())
	s.output = bufio.NewScanner(t.must(s.cmd.StdoutPipe()))
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	t.scripts[l.file] = s
	return s, nil
}

func (s *script) close() {
	_ = s.cmd.Process.Kill() // fails only if the script has exited
	_ = s.cmd.Wait()
}

// treeCPU returns the CPU time of a process and of its running descendants.
func treeCPU(pid int) time.Duration {
	total := localcluster.CPUTime(pid)
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		children, _ := os.ReadFile(list) // fails if the thread has exited
		for field := range strings.FieldsSeq(string(children)) {
			if child, err := strconv.Atoi(field); err == nil {
				total += treeCPU(child)
			}
		}
	}
	return total
}
