package logstore

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// TestMain acts as the subprocess that a test kills if LOGSTORE_TEST_ROLE is set.
func TestMain(m *testing.M) {
	if role := os.Getenv("LOGSTORE_TEST_ROLE"); role != "" {
		runVictim(role, os.Getenv("LOGSTORE_TEST_PATH"))
		return
	}
	os.Exit(m.Run())
}

// runVictim prints a line at each point where a test may kill it. It exits by itself only after an
// error.
func runVictim(role, path string) {
	writes := 0
	s, err := Open(Config{Path: path, Owner: "c1/n1/x", BeforeWrite: func() error {
		writes++
		if role == "half a deletion" && writes == 10 {
			fmt.Println("ok")
			select {}
		}
		return nil
	}})
	if err != nil {
		fmt.Println(err)
		return
	}
	switch role {
	case "half a vote":
		err = s.SetUint64(keyVoteTerm, 6)
	case "a vote":
		if err = s.SetUint64(keyVoteTerm, 6); err == nil {
			err = s.Set(keyVoteCand, []byte("n2/bb"))
		}
	case "entries":
		for err == nil {
			last, _ := s.LastIndex()
			if err = s.StoreLog(makeEntry(last+1, 300)); err == nil {
				fmt.Println(last + 1)
			}
		}
	case "half a deletion":
		err = s.DeleteRange(1, 20_000)
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("ok")
	select {}
}

// runAndKill runs a victim until it has printed n lines, kills it with SIGKILL, and returns all of
// its output.
func runAndKill(t *testing.T, role, path string, n int) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), "LOGSTORE_TEST_ROLE="+role, "LOGSTORE_TEST_PATH="+path)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for sc := bufio.NewScanner(out); sc.Scan(); {
		lines = append(lines, sc.Text())
		if len(lines) == n {
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := cmd.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Fatalf("the victim ended by itself: %v, %q", err, lines)
	}
	return lines
}

// victimConfig returns the configuration of a closed store for a victim.
func victimConfig(t *testing.T, entries uint64) Config {
	t.Helper()
	s := openOwned(t, Config{})
	storeVote(t, s, 5, "n1/aa")
	storeEntries(t, s, 1, entries, 300)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return s.cfg
}

// TestKillBetweenTermAndCandidate covers hashicorp/raft#661. The new term must not be paired with
// the old candidate.
func TestKillBetweenTermAndCandidate(t *testing.T) {
	cfg := victimConfig(t, 10)
	if lines := runAndKill(t, "half a vote", cfg.Path, 1); lines[0] != "ok" {
		t.Fatal(lines)
	}
	wantVote(t, mustOpen(t, cfg), 5, "n1/aa")
}

func TestKillAfterVote(t *testing.T) {
	cfg := victimConfig(t, 10)
	if lines := runAndKill(t, "a vote", cfg.Path, 1); lines[0] != "ok" {
		t.Fatal(lines)
	}
	wantVote(t, mustOpen(t, cfg), 6, "n2/bb")
}

// After a kill, the log has every acknowledged entry and no gap.
func TestKillWhileStoring(t *testing.T) { eachKind(t, testKillWhileStoring) }

func testKillWhileStoring(t *testing.T) {
	cfg := victimConfig(t, 10)
	for round := range 4 {
		lines := runAndKill(t, "entries", cfg.Path, 40+13*round)
		acked, err := strconv.ParseUint(lines[len(lines)-1], 10, 64)
		if err != nil {
			t.Fatal(lines)
		}
		s := mustOpen(t, cfg)
		last, _ := s.LastIndex()
		if last != acked && last != acked+1 {
			t.Error(invariant.Violation("S18", "last = %d, acknowledged up to %d", last, acked))
		}
		wantLog(t, s, 1, last, 300)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// After a kill during the deletion of the whole log, the remainder starts at entry 1, so
// DropSuperseded recognizes it.
func TestKillWhileDeletingAll(t *testing.T) { t.Run(string(Bolt), testKillWhileDeletingAll) } // bbolt only, because a WAL deletes with a single frame

func testKillWhileDeletingAll(t *testing.T) {
	cfg := victimConfig(t, 20_000)
	runAndKill(t, "half a deletion", cfg.Path, 1)
	s := mustOpen(t, cfg)
	wantLog(t, s, 1, 20_000-9*boltDeleteEntries, 300)
	if dropped, err := s.DropSuperseded(20_001, 30); !dropped || err != nil {
		t.Errorf("dropped = %v, %v", dropped, err)
	}
}
