package fsm

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestStories runs the transcripts in testdata/*.txt. A line "> …" is an input, and the lines after
// it are the state machine's output. Everything else is prose. For example,
//
//	> +3s submit kind=a ; assign w01 2
//
// advances the clock by 3 s and applies one entry with two commands. "wait 10s" advances the clock,
// with a tick at each due time. "show …" prints a part of the state.
//
// Besides comparing the output, the test applies every entry to a second Machine, which it has just
// restored from the first one's snapshot, and requires the same results. It also recounts all
// indexes.
func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	var stories []*story
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s := runStory(t, string(b))
			stories = append(stories, s)
			got := s.out.String()
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if diff := gocmp.Diff(string(b), got); diff != "" {
				t.Errorf("%s tells another story (-file +now; -update rewrites it):\n%s", file, diff)
			}
		})
	}
	if len(stories) == len(files) { // -run may have selected only some stories
		checkEveryCommand(t, stories)
	}
}

// runStory runs every input line of a transcript.
func runStory(t *testing.T, in string) *story {
	s := &story{testMachine: newTestMachine(t)}
	inOutput := false
	for line := range strings.Lines(in) {
		line = strings.TrimSuffix(line, "\n")
		if input, ok := strings.CutPrefix(line, "> "); ok {
			s.out.WriteString(line + "\n")
			s.runLine(input)
			inOutput = true
			continue
		}
		inOutput = inOutput && line != ""
		if inOutput {
			continue // skip the recorded output
		}
		s.out.WriteString(line + "\n")
	}
	return s
}

// story is a test state machine that writes a transcript.
type story struct {
	*testMachine
	out     strings.Builder
	opening map[string]uint64 // opening maps workers to the ids of the sessions that the entry being parsed will open.
}

func (s *story) printf(format string, args ...any) {
	fmt.Fprintf(&s.out, "  "+format+"\n", args...)
}

// runLine runs one input line.
func (s *story) runLine(line string) {
	words := strings.Fields(line)
	s.opening = nil
	if d, ok := strings.CutPrefix(words[0], "+"); ok {
		s.now += s.parseDuration(d)
		words = words[1:]
	}
	switch {
	case len(words) == 0:
	case words[0] == "show":
		s.show(words[1:])
	case words[0] == "wait":
		s.wait(s.parseDuration(words[1]))
	default:
		var commands []*fsmpb.Command
		s.opening = make(map[string]uint64)
		for part := range strings.SplitSeq(strings.Join(words, " "), " ; ") {
			commands = append(commands, s.parseCommand(strings.Fields(part)))
		}
		s.applyAndPrint(commands...)
	}
}

// applyAndPrint applies one entry to the state and to a restored copy, and prints its results and
// events.
func (s *story) applyAndPrint(commands ...*fsmpb.Command) {
	s.Helper()
	other := mustRestore(s, snapshotBytes(s, s.m))
	a := s.apply(commands...)
	checkSameApplied(s, a, applyBytes(s, other, s.index, s.log[len(s.log)-1]))
	checkMachine(s, s.m)
	for _, r := range a.Results {
		s.printf("%s", resultText(&r))
	}
	for _, e := range a.Events {
		s.printf("  %s", eventText(&e))
	}
}

// wait is like the harness's advance, but records each tick in the transcript.
func (s *story) wait(d int64) {
	until := s.now + d
	for {
		due := s.m.NextDue()
		if due == 0 || due > until {
			break
		}
		s.now = due
		s.printf("at %s", s.formatTime(due))
		s.applyAndPrint(tickCmd())
	}
	s.now = until
}

// formatTime formats a time as the duration since the start of the story.
func (s *story) formatTime(at int64) string {
	if at == 0 {
		return "-"
	}
	return time.Duration(at - testStartTime).String()
}

func (s *story) parseDuration(text string) int64 {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.Fatal(err)
	}
	return int64(d)
}

func (s *story) parseNumber(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		s.Fatal(err)
	}
	return n
}

func resultText(r *Result) string {
	var b strings.Builder
	b.WriteString(r.Outcome.String())
	if len(r.Outcomes) > 0 {
		fmt.Fprintf(&b, " %v", r.Outcomes)
	}
	if len(r.IDs) > 0 {
		fmt.Fprintf(&b, " ids=%v", r.IDs)
	}
	if r.Batch != 0 {
		fmt.Fprintf(&b, " batch=%d", r.Batch)
	}
	if r.Count != 0 {
		fmt.Fprintf(&b, " count=%d", r.Count)
	}
	if r.Session != nil {
		fmt.Fprintf(&b, " session=%d", r.Session.ID)
	}
	for _, t := range r.Tasks {
		fmt.Fprintf(&b, " got=%d#%d", t.ID, t.Fence)
	}
	if len(r.Aborts) > 0 {
		fmt.Fprintf(&b, " aborts=%v", r.Aborts)
	}
	return b.String()
}

func eventText(e *Event) string {
	var b strings.Builder
	b.WriteString(e.Kind.String())
	if e.Task != nil {
		fmt.Fprintf(&b, " %d %s", e.Task.ID, e.Task.State)
	}
	if e.Fence != 0 {
		fmt.Fprintf(&b, " fence=%d", e.Fence)
	}
	if e.Session != 0 {
		fmt.Fprintf(&b, " session=%d", e.Session)
	}
	if e.Cause != CauseNone {
		fmt.Fprintf(&b, " cause=%s", e.Cause)
	}
	if e.Outcome != OutcomeNone {
		fmt.Fprintf(&b, " outcome=%s", e.Outcome)
	}
	if e.Name != "" {
		fmt.Fprintf(&b, " name=%s", e.Name)
	}
	if e.Batch != 0 {
		fmt.Fprintf(&b, " batch=%d", e.Batch)
	}
	return b.String()
}
