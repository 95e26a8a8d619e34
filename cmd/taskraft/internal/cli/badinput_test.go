package cli

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unicode/utf16"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// validMasterArgs returns the arguments of a master that would start, followed by more.
func validMasterArgs(t *testing.T, more ...string) []string {
	t.Helper()
	return append([]string{
		"master", "--name", "n1", "--data-dir", filepath.Join(t.TempDir(), "data"),
		"--peers", "n1=127.0.0.1:7401", "--grpc-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:7401",
		"--http-addr", "127.0.0.1:0",
	}, more...)
}

// masterArgsWith returns valid master arguments in which the given flags are replaced or added. The
// pairs alternate between a flag and its value.
func masterArgsWith(t *testing.T, pairs ...string) []string {
	t.Helper()
	args := validMasterArgs(t)
	for i := 0; i < len(pairs); i += 2 {
		found := false
		for j := range args {
			if args[j] == pairs[i] {
				args[j+1], found = pairs[i+1], true
			}
		}
		if !found {
			args = append(args, pairs[i], pairs[i+1])
		}
	}
	return args
}

// Each invalid flag is rejected with exit code 2, before anything is opened, bound or written.
func TestBadFlags(t *testing.T) {
	const peers3 = "n1=127.0.0.1:7401,n2=127.0.0.1:7411,n3=127.0.0.1:7421"
	tests := []struct {
		name string
		args []string
		want []string
	}{
		{"unknown flag", masterArgsWith(t, "--dta-dir", "x"), []string{"unknown flag --dta-dir (did you mean --data-dir?)"}},
		{"unknown flag of a client command", []string{"task", "list", "--stat", "dead"}, []string{"unknown flag --stat (did you mean --state?)"}},
		{"unknown letter", []string{"task", "list", "-z"}, []string{"unknown flag -z"}},
		{"duplicate flag", validMasterArgs(t, "--name", "n2"), []string{"--name: given 2 times", "arguments 2 and 14", `"n1" and "n2"`}},
		{"port too high", masterArgsWith(t, "--grpc-addr", ":99999"), []string{"--grpc-addr", "host:port", `":99999"`}},
		{"negative port", masterArgsWith(t, "--grpc-addr", ":-1"), []string{"--grpc-addr", "host:port"}},
		{"no port", masterArgsWith(t, "--grpc-addr", "foo"), []string{"--grpc-addr", "host:port"}},
		{"address without port", masterArgsWith(t, "--raft-addr", "1.2.3.4"), []string{"--raft-addr", "host:port"}},
		{"open bracket", masterArgsWith(t, "--grpc-addr", "[::1"), []string{"--grpc-addr", "host:port"}},
		{"address: empty", masterArgsWith(t, "--grpc-addr", ""), []string{"--grpc-addr", `""`, "host:port"}},
		{"address: masters", []string{"task", "list", "--masters", "127.0.0.1:7400,foo:bar"}, []string{"--masters", "host:port"}},
		{"advertised address: unspecified", masterArgsWith(t, "--advertise-grpc", "0.0.0.0:7400"), []string{"--advertise-grpc", "not an address to connect to"}},
		{"advertised address: unresolvable", masterArgsWith(t, "--advertise-grpc", "no-such-host.invalid:7400"), []string{"--advertise-grpc", "cannot resolve no-such-host.invalid"}},
		{
			"loopback with remote peers", masterArgsWith(t, "--peers", "n1=127.0.0.1:7401,n2=10.1.2.3:7401,n3=10.1.2.4:7401"),
			[]string{"--advertise-raft", "--advertise-grpc", "peers cannot reach 127.0.0.1"},
		},
		{"plaintext: every interface", masterArgsWith(t, "--grpc-addr", "0.0.0.0:7400"), []string{"refusing plaintext on 0.0.0.0", "--insecure"}},
		{"plaintext: no host", masterArgsWith(t, "--raft-addr", ":7401"), []string{"refusing plaintext on 0.0.0.0", "listen on 127.0.0.1:7401"}},
		{"plaintext: for Faktory", masterArgsWith(t, "--fwp-addr", ":7419"), []string{"--fwp-addr", "refusing plaintext on 0.0.0.0"}},
		{"a port of its own", masterArgsWith(t, "--http-addr", "127.0.0.1:7402", "--fwp-addr", "127.0.0.1:7402"), []string{"--fwp-addr", "the same address as another port"}},
		{"passwords for nobody", masterArgsWith(t, "--fwp-password-file", "secrets"), []string{"--fwp-password-file", "without --fwp-addr"}},
		{"no passwords", masterArgsWith(t, "--fwp-addr", "127.0.0.1:7419", "--fwp-password-file", filepath.Join(t.TempDir(), "none")), []string{"--fwp-password-file", "no such file"}},
		{"plaintext: another address", masterArgsWith(t, "--grpc-addr", "192.0.2.1:7400"), []string{"refusing plaintext on 192.0.2.1"}},
		{"name: empty", masterArgsWith(t, "--name", ""), []string{"--name", "[a-z0-9][a-z0-9-]{0,62}"}},
		{"name: 300 characters", masterArgsWith(t, "--name", strings.Repeat("n", 300)), []string{"--name", "[a-z0-9][a-z0-9-]{0,62}"}},
		{"name: path", masterArgsWith(t, "--name", "../x"), []string{"--name", `"../x"`}},
		{"name: blank", masterArgsWith(t, "--name", "n 1"), []string{"--name", "[a-z0-9]"}},
		{"name: NUL", masterArgsWith(t, "--name", "n\x001"), []string{"--name", `\x00`}},
		{"name: emoji", masterArgsWith(t, "--name", "n🙂"), []string{"--name", "[a-z0-9]"}},
		{"name: line end", masterArgsWith(t, "--name", "n1\n"), []string{"--name", `"n1\n"`}},
		{"itself with another address", masterArgsWith(t, "--peers", "n1=127.0.0.1:7499"), []string{"--peers", "n1 is listed with a different address than it listens on"}},
		{"itself with another address than advertised", masterArgsWith(t, "--advertise-raft", "127.0.0.1:7402"), []string{"n1 is listed with a different address than it advertises"}},
		{"not on the list", masterArgsWith(t, "--peers", "n2=127.0.0.1:7401"), []string{"this master, n1, is not on the list"}},
		{"duplicate names", masterArgsWith(t, "--peers", peers3+",n2=127.0.0.1:7431"), []string{"name n2 is listed twice"}},
		{"duplicate addresses", masterArgsWith(t, "--peers", peers3+",n4=127.0.0.1:7421"), []string{"address 127.0.0.1:7421 is listed twice"}},
		{"two masters", masterArgsWith(t, "--peers", "n1=127.0.0.1:7401,n2=127.0.0.1:7411"), []string{"two masters cannot survive a failure", "--allow-two-nodes"}},
		{"not a peer", masterArgsWith(t, "--peers", "n1"), []string{"--peers", "NAME=HOST:PORT"}},
		{"duration: no unit", masterArgsWith(t, "--session-ttl", "10"), wantDurationError},
		{"duration: negative", masterArgsWith(t, "--session-ttl", "-5s"), wantDurationError},
		{"duration: zero", masterArgsWith(t, "--session-ttl", "0"), wantDurationError},
		{"duration: exponent", masterArgsWith(t, "--session-ttl", "1e9h"), wantDurationError},
		{"duration: NaN", masterArgsWith(t, "--session-ttl", "NaN"), wantDurationError},
		{"duration: unknown unit", masterArgsWith(t, "--session-ttl", "5 x"), wantDurationError},
		{"duration: full-width digits", masterArgsWith(t, "--session-ttl", "１０s"), wantDurationError},
		{"size: negative", masterArgsWith(t, "--snapshot-bytes", "-1"), wantSizeError},
		{"size: too much", masterArgsWith(t, "--snapshot-bytes", "1TB"), wantSizeError},
		{"size: unknown unit", masterArgsWith(t, "--snapshot-bytes", "10Q"), wantSizeError},
		{"size: hexadecimal", masterArgsWith(t, "--snapshot-bytes", "0x10"), wantSizeError},
		{"log: level", masterArgsWith(t, "--log-level", "verbos"), []string{"--log-level", "debug, info, warn, error"}},
		{"log: format", masterArgsWith(t, "--log-format", "xml"), []string{"--log-format", "text, json"}},
		{"time zone", []string{"schedule", "create", "s", "--time-zone", "Mars/Base"}, []string{"--time-zone", "Mars/Base", "Europe/Berlin"}},
		{"worker without programs", []string{"worker", "run"}, []string{"--allow-command", "could not run any task"}},
		{"missing program", []string{"worker", "run", "--allow-command", "/no/such/program"}, []string{"--allow-command", "/no/such/program"}},
		{"memory too small", []string{"worker", "run", "--allow-command", "*", "--limit-memory", "1KiB"}, []string{"--limit-memory", "1MiB"}},
		{"half a second of processor time", []string{"worker", "run", "--allow-command", "*", "--limit-cpu", "1500ms"}, []string{"--limit-", "whole seconds"}},
		{"not a group", []string{"task", "list", "--group", "boom"}, []string{"--group", "an error group id"}},
		{"cancel what has ended", []string{"task", "cancel", "--error", "9a3f01c2d4e5b687"}, []string{"add --scheduled-for retry"}},
		{"two worker queues alike", []string{"worker", "run", "--allow-command", "*", "--queue", "a", "--queue", "a=2"}, []string{"--queue", "listed twice"}},
		{"raft timing", masterArgsWith(t, "--raft-timing", "slow"), []string{"--raft-timing", "default, lan, wan"}},
		{"same addresses", masterArgsWith(t, "--grpc-addr", "127.0.0.1:7401"), []string{"the same address as --grpc-addr"}},
		{"rate without a period", []string{"queue", "set", "q", "--rate", "100"}, []string{"--rate", "N/PERIOD"}},
		{"burst without rate", []string{"queue", "set", "q", "--burst", "5"}, []string{"--burst", "given without --rate"}},
		{"unique-until without unique", []string{"submit", "--unique-until", "start"}, []string{"--unique-until", "given without --unique"}},
		{"one unique key for many", []string{"submit", "--unique", "k", "--count", "2"}, []string{"--unique: given together with --count"}},
		{"one unique key for a file", []string{"submit", "--unique", "k", "-f", "-"}, []string{"--unique: given together with --file"}},
		{"unknown unique-until", []string{"submit", "--unique", "k", "--unique-until", "never"}, []string{"--unique-until", "start, terminal"}},
		{"unknown setting", []string{"queue", "set", "q", "--unset", "colour"}, []string{"--unset", "max-running"}},
		{"label without a value", []string{"submit", "--require", "gpu"}, []string{"--require"}},
		{"exclusive flags", []string{"submit", "--delay", "1s", "--at", "2030-01-01T00:00:00Z"}, []string{"--delay: given together with --at"}},
		{"no label", []string{"submit", "--broadcast", "web"}, []string{"--broadcast", "want key=value"}},
		{"no number of workers", []string{"submit", "--broadcast", "all", "--acks", "some"}, []string{"--acks", "all, any"}},
		{"late joiners without broadcast", []string{"submit", "--late-joiners"}, []string{"--late-joiners: given without --broadcast"}},
		{"two broadcasts", []string{"broadcast", "get", "1", "2"}, []string{"argument ID: too many"}},
		{"plaintext: push", []string{"worker", "run", "--allow-command", "*", "--push", "0.0.0.0:7500"}, []string{"--push", "refusing plaintext on 0.0.0.0"}},
		{"address: push", []string{"worker", "run", "--allow-command", "*", "--push", "foo"}, []string{"--push"}},
		{"address: add", []string{"worker", "add", "--push", "1.2.3.4"}, []string{"--push"}},
		{"push and exit when done", []string{"worker", "run", "--allow-command", "*", "--push", "127.0.0.1:7500", "--exit-when-done"}, []string{"--push", "--exit-when-done"}},
		{"advertised push alone", []string{"worker", "run", "--allow-command", "*", "--advertise-push", "w1:7500"}, []string{"--advertise-push"}},
		{"no worker's id", []string{"worker", "get", "../w"}, []string{"argument WORKER: not a valid worker id"}},
		{"drain and undo", []string{"worker", "drain", "w1", "--undo", "--wait"}, []string{"--wait: given together with --undo"}},
		{"program without --", []string{"submit", "echo", "hello"}, []string{"put -- before the command"}},
		{"delayed tasks in a running cluster", []string{"bench", "--shape", "delayed"}, []string{"30 days", "--start 3"}},
		{"idempotency keys in a running cluster", []string{"bench", "--shape", "keyed"}, []string{"idempotency keys", "--start 3"}},
		{"kill without completions", []string{"bench", "--start", "3", "--shape", "delayed", "--kill-leader", "1"}, []string{"--kill-leader", "another shape"}},
		{"kill without start", []string{"bench", "--kill-leader", "3"}, []string{"--kill-leader", "--start 3"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			run(t, tt.args...).wantCode(t, exit.Usage, tt.want...)
		})
	}
}

var (
	wantDurationError = []string{"--session-ttl (or master.session_ttl, or TASKRAFT_SESSION_TTL)", "duration like 500ms, min 1s max 24h"}
	wantSizeError     = []string{"--snapshot-bytes", "64KiB to 64GiB"}
)

// No flag takes a token, because other users can read a process's arguments. The error must not
// copy the token into a log.
func TestTokenAsFlagIsRejectedAndNotShown(t *testing.T) {
	token := trust.NewToken(trust.Pin{1})
	for _, args := range [][]string{
		{"task", "list", "--token", token},
		{"task", "list", "--token=" + token},
		{"task", "list", "--token-file", token},
		{"task", "get", "7", "--token", token},
		{"submit", "--token", token},
		{"worker", "run", "--allow-command", "*", "--token", token},
	} {
		t.Run(strings.ReplaceAll(strings.Join(args, " "), token, "TOKEN"), func(t *testing.T) {
			r := run(t, append(args, "--masters", "127.0.0.1:1")...)
			r.wantCode(t, exit.Usage, "--token")
			if output := r.out + r.errOut; strings.Contains(output, token[8:20]) {
				t.Errorf("the output shows the token:\n%s", output)
			}
		})
	}
}

// One run reports each problem on its own line, and does not create the data directory.
func TestAllProblemsAreReportedInOneRun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	r := run(t, "master", "--data-dir", dir, "--dta-dir", "x", "--grpc-addr", "foo", "--log-level", "loud", "--peers", "n1=127.0.0.1:7401")
	r.wantCode(t, exit.Usage, "--dta-dir", "--name", "--grpc-addr", "--log-level")
	if lines := strings.Split(strings.TrimSpace(r.errOut), "\n"); len(lines) != 4 {
		t.Errorf("%d lines, want 4:\n%s", len(lines), r.errOut)
	}
	for line := range strings.Lines(r.errOut) {
		if !strings.HasPrefix(line, "taskraft: --") {
			t.Errorf("line %q does not begin with the flag", line)
		}
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the data directory was touched: %v", err)
	}
}

func TestConfigFiles(t *testing.T) {
	utf16le := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune("master:\n  name: n1\n")) {
		utf16le = append(utf16le, byte(u), byte(u>>8))
	}
	tests := []struct {
		name, text string
		code       int
		want       []string
	}{
		{"unknown key", "log:\n  level: info\nmaster:\n  naem: n1\n", exit.Usage, []string{":4: master.naem: unknown key (did you mean master.name?)"}},
		{"key in the wrong place", "cluster:\n  peers: n1=127.0.0.1:7401\n", exit.Usage, []string{":1: cluster: unknown key"}},
		{"unknown key at the top", "master:\n  name: n1\nmastrs: 127.0.0.1:7400\n", exit.Usage, []string{":3: mastrs: unknown key (did you mean masters?)"}},
		{"duplicate key", "master:\n  name: n1\n  name: n2\n", exit.Usage, []string{":3: master.name: duplicate key, first on line 2"}},
		{"empty", "", exit.OK, []string{"is empty: using defaults"}},
		{"only a byte order mark", "\ufeff", exit.OK, []string{"is empty: using defaults"}},
		{"byte order mark and CRLF", "\ufefflog:\r\n  level: debug\r\n", exit.OK, nil},
		{"UTF-16", string(utf16le), exit.Usage, []string{"not UTF-8 at byte 0"}},
		{"duration in a file", "master:\n  session_ttl: 10\n", exit.Usage, []string{"duration like 500ms", `"10" from file`, ":2"}},
		{"wrong kind of value", "master:\n  name: [n1]\n", exit.Usage, []string{"master.name: wrong kind of value"}},
		{"no value", "master:\n  name:\n", exit.Usage, []string{"master.name: wrong kind of value"}},
		{"two documents", "log:\n  level: info\n---\nlog:\n  level: info\n", exit.Usage, []string{"more than one document"}},
		{"list at the top", "- a\n", exit.Usage, []string{":1: not a mapping"}},
		{"broken", "master: {name: n1\n", exit.Usage, []string{"line "}},
		{"tab", "log:\n  level: info\n\tformat: json\n", exit.Usage, []string{"line 3: a tab"}},
		{"curly quotes", "master:\n  session_ttl: “10s”\n", exit.Usage, []string{"curly quotes"}},
		{"TOML", "# n1\r\n[master]\r\nname = \"n1\"\r\n", exit.Usage, []string{"looks like TOML"}},
		{"variable in a path", "master:\n  data_dir: $HOME/data\n", exit.Usage, []string{"data_dir", "$HOME is not expanded"}},
		{"peers as a mapping", "master:\n  peers: {n1: 127.0.0.1:7401}\n", exit.OK, nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			file := writeTempFile(t, "taskraft.yaml", tt.text)
			run(t, "config", "show", "--config", file).wantCode(t, tt.code, tt.want...)
			run(t, "config", "validate", file).wantCode(t, tt.code, tt.want...)
			run(t, "config", "validate", "--config", file).wantCode(t, tt.code, tt.want...)
		})
	}
}

func TestConfigFileCannotBeRead(t *testing.T) {
	dir := t.TempDir()
	loop := filepath.Join(dir, "loop")
	if err := os.Symlink(loop, loop); err != nil {
		t.Fatal(err)
	}
	for name, errno := range map[string]syscall.Errno{
		filepath.Join(dir, "missing.yaml"): syscall.ENOENT,
		dir:                                syscall.EISDIR,
		loop:                               syscall.ELOOP,
	} {
		run(t, "config", "show", "--config", name).wantCode(t, exit.Usage, "--config", name, errno.Error())
		runIn(t, []string{"TASKRAFT_CONFIG=" + name}, "", "task", "list").wantCode(t, exit.Usage, name, errno.Error())
	}
}

func TestSettingPrecedence(t *testing.T) {
	file := writeTempFile(t, "taskraft.yaml", "master:\n  name: from-file\n  data_dir: /file\nlog:\n  level: warn\n")
	env := []string{"TASKRAFT_NAME=from-env", "TASKRAFT_DATA_DIR=/env", "TASKRAFT_CONFIG=" + file}
	r := runIn(t, env, "", "config", "show", "--origin", "--name", "from-flag")
	r.wantCode(t, exit.OK)
	for setting, want := range map[string][]string{
		"master.name":        {"from-flag", "flag --name"},
		"master.data_dir":    {"/env", "env TASKRAFT_DATA_DIR"},
		"log.level":          {"warn", "file " + file + ":5"},
		"master.raft_addr":   {"127.0.0.1:7401", "default"},
		"worker.queues":      {"default", "default"},
		"master.raft_timing": {"default", "default"},
	} {
		found := false
		for line := range strings.Lines(r.out) {
			if rest, ok := strings.CutPrefix(line, setting+" "); ok {
				found = true
				for _, w := range want {
					if !strings.Contains(rest, w) {
						t.Errorf("%s: got %q, want %q in it", setting, strings.TrimSpace(rest), w)
					}
				}
			}
		}
		if !found {
			t.Errorf("config show leaves %s out:\n%s", setting, r.out)
		}
	}
}

func TestEnvironmentVariables(t *testing.T) {
	t.Run("set but empty", func(t *testing.T) {
		r := runIn(t, []string{"TASKRAFT_DATA_DIR="}, "", "master", "--name", "n1", "--peers", "n1=127.0.0.1:7401")
		r.wantCode(t, exit.Usage, "--data-dir (or master.data_dir, or TASKRAFT_DATA_DIR): set but empty")
		if strings.Contains(r.errOut, "missing") {
			t.Errorf("it is told twice:\n%s", r.errOut)
		}
	})
	t.Run("set but empty under a flag", func(t *testing.T) {
		runIn(t, []string{"TASKRAFT_DATA_DIR="}, "", validMasterArgs(t)...).wantCode(t, exit.Usage, "set but empty")
	})
	t.Run("unknown", func(t *testing.T) {
		env := []string{"TASKRAFT_DATADIR=/x", "TASKRAFT_TASK=7", "PATH=/bin"}
		r := runIn(t, env, "", "config", "show")
		r.wantCode(t, exit.OK, "warning", "TASKRAFT_DATADIR: unknown TASKRAFT_ variable (did you mean TASKRAFT_DATA_DIR?)")
		if strings.Contains(r.errOut, "TASKRAFT_TASK:") {
			t.Errorf("what a program gets from its worker is called unknown:\n%s", r.errOut)
		}
	})
	t.Run("of the Python SDK", func(t *testing.T) {
		env := []string{"TASKRAFT_HTTP=n1:7402", "TASKRAFT_CA_FILE=ca.pem", "TASKRAFT_CERT_FILE=cert.pem"}
		if r := runIn(t, env, "", "config", "show", "--strict-env"); r.code != exit.OK || r.errOut != "" {
			t.Errorf("code %d, and: %s", r.code, r.errOut)
		}
	})
	t.Run("unknown and strict", func(t *testing.T) {
		runIn(t, []string{"TASKRAFT_DATADIR=/x"}, "", "config", "show", "--strict-env").wantCode(t, exit.Usage, "TASKRAFT_DATADIR")
		runIn(t, []string{"TASKRAFT_DATADIR=/x", "TASKRAFT_STRICT_ENV=true"}, "", "config", "show").wantCode(t, exit.Usage, "TASKRAFT_DATADIR")
	})
	t.Run("value from a variable", func(t *testing.T) {
		r := runIn(t, []string{"TASKRAFT_SESSION_TTL=10"}, "", validMasterArgs(t)...)
		r.wantCode(t, exit.Usage, "--session-ttl", `"10" from env TASKRAFT_SESSION_TTL`)
	})
}

func TestPortInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	addr := l.Addr().String()
	run(t, masterArgsWith(t, "--grpc-addr", addr)...).wantCode(t, exit.Bind, "--grpc-addr: address in use "+addr, fmt.Sprintf("by pid %d", os.Getpid()))
	t.Run("raft", func(t *testing.T) {
		run(t, masterArgsWith(t, "--raft-addr", addr, "--peers", "n1="+addr)...).wantCode(t, exit.Bind, "--raft-addr: address in use "+addr)
	})
}

func TestBindFailures(t *testing.T) {
	tests := []struct {
		name string
		addr string
		err  error
		want string
	}{
		{"port in use", ":7400", syscall.EADDRINUSE, "address in use 0.0.0.0:7400"},
		{"privileged port", "127.0.0.1:80", syscall.EACCES, "ports below 1024 need CAP_NET_BIND_SERVICE"},
		{"address of another machine", "192.0.2.1:7400", syscall.EADDRNOTAVAIL, "is not an address of this machine"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var out strings.Builder
			code := (&app.App{Program: newProgram(), Err: &out}).Report(bind.ListenFailure("grpc-addr", tt.addr, &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", tt.err)}))
			runResult{code: code, errOut: out.String()}.wantCode(t, exit.Bind, tt.want, "hint:")
		})
	}
}

func TestNoArguments(t *testing.T) {
	for _, tt := range []struct {
		args []string
		code int
		out  string
		err  string
	}{
		{nil, exit.Usage, "", "Usage:"},
		{[]string{"task"}, exit.Usage, "", "Usage:"},
		{[]string{"--help"}, exit.OK, "Usage:", ""},
		{[]string{"--version"}, exit.OK, "taskraft v0-test", ""},
		{[]string{"--version", "--json"}, exit.OK, `"version": "v0-test"`, ""},
		{[]string{"version", "-o", "json"}, exit.OK, `"version": "v0-test"`, ""},
		{[]string{"mastr"}, exit.Usage, "", `unknown command "mastr" (did you mean master?)`},
		{[]string{"task", "gett", "7"}, exit.Usage, "", `unknown command "gett" (did you mean get?)`},
		{[]string{"version", "now"}, exit.Usage, "", "takes no arguments"},
	} {
		t.Run("taskraft "+strings.Join(tt.args, " "), func(t *testing.T) {
			r := run(t, tt.args...)
			r.wantCode(t, tt.code, tt.err)
			if !strings.Contains(r.out, tt.out) {
				t.Errorf("stdout does not say %q:\n%s", tt.out, r.out)
			}
			if tt.out == "" && r.out != "" {
				t.Errorf("talk on stdout:\n%s", r.out)
			}
		})
	}
}
