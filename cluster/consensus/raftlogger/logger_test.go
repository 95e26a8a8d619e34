package raftlogger

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestRaftLog(t *testing.T) {
	var b bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{Level: slog.LevelInfo})))
	l.Info("entering follower state", "follower", "n1")
	l.Warn("heartbeat timeout reached, starting election")
	if b.Len() > 0 {
		t.Errorf("Raft's account of elections is not for operators: %s", &b)
	}
	for range 3 {
		l.Named("x").With("peer", "n2").Error("failed to heartbeat to", "servers", hclog.Fmt("%+v", []int{1, 2}), "odd")
	}
	got := b.String()
	if strings.Count(got, "\n") != 1 || !strings.Contains(got, "level=WARN") {
		t.Errorf("a repeated error must give one warning, got:\n%s", got)
	}
	if !strings.Contains(got, "peer=n2") || !strings.Contains(got, `servers="[1 2]"`) || strings.Contains(got, "odd") {
		t.Errorf("attributes are wrong: %s", got)
	}
}

func TestIncidentsAreLoggedInPlainWords(t *testing.T) {
	var b bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&b, nil)))
	l.Error("failed to heartbeat to", "error", errors.New("msgpack decode error [pos 81357]: read tcp 127.0.0.1:1: i/o timeout"))
	l.Error("failed to appendEntries to", "error", errors.New("msgpack decode error [pos 3]: invalid length"))
	l.Warn("failed to contact quorum of nodes, stepping down")
	for _, want := range []string{
		`level=WARN msg="failed to send heartbeat to follower" part=raft error="read tcp 127.0.0.1:1: i/o timeout"`,
		`level=WARN msg="failed to replicate log to follower" part=raft error="msgpack decode error [pos 3]: invalid length"`,
		`level=WARN msg="lost contact with the quorum: stepping down as leader"`,
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, &b)
		}
	}
}

// An upgrade of Raft must not silently bring its own wording back.
func TestRaftStillLogsTheReplacedMessages(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	if err != nil {
		t.Fatal(err)
	}
	var source []byte
	for _, name := range []string{"raft.go", "replication.go"} {
		data, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), name))
		if err != nil {
			t.Fatal(err)
		}
		source = append(source, data...)
	}
	for message := range plainMessages {
		if !bytes.Contains(source, []byte(strconv.Quote(message))) {
			t.Errorf("Raft no longer logs %q", message)
		}
	}
}
