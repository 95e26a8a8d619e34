package logcodec

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// goldenCommands returns one command of each kind with every field set, keyed by the name of its
// golden file. The tests of package fsm check that those files are complete.
func goldenCommands(tb testing.TB) map[string]*fsmpb.Command {
	files, err := filepath.Glob("../../testdata/golden/*.hex")
	if err != nil {
		tb.Fatal(err)
	}
	all := make(map[string]*fsmpb.Command)
	for _, file := range files {
		entry := readHexDump(tb, file)
		if entry[0] != Format { // the file holds a snapshot
			continue
		}
		var body fsmpb.Commands
		if err := proto.Unmarshal(entry[headerSize:], &body); err != nil {
			tb.Fatalf("%s: %v", file, err)
		}
		all[strings.TrimSuffix(filepath.Base(file), ".hex")] = body.Commands[0]
	}
	if len(all) == 0 {
		tb.Fatal("no golden entries")
	}
	return all
}

// readHexDump is the inverse of hex.Dump.
func readHexDump(tb testing.TB, file string) (b []byte) {
	dump, err := os.ReadFile(file)
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(dump)) {
		columns, _, _ := strings.Cut(line, "|")
		b, err = hex.AppendDecode(b, []byte(strings.Join(strings.Fields(columns)[1:], "")))
		if err != nil {
			tb.Fatalf("%s: %v", file, err)
		}
	}
	return b
}

func submitCmd(specs ...*fsmpb.TaskSpec) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}
}

func assignCmd(session uint64, n uint32) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: n}}}
}

func completeCmd(workerAndBoot string, items ...*fsmpb.Completion) *fsmpb.Command {
	worker, boot, _ := strings.Cut(workerAndBoot, "/")
	return &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: worker, Boot: boot, Items: items}}}
}
